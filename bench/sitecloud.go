package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// siteLink connects each pair of sites: 100 Mbit/s, and a round trip of 50 ms.
var siteLink = testenv.Link{Delay: 25 * time.Millisecond, Rate: 100e6 / 8}

const siteCloudText = "A centre and two sites have one Ceph each, with thin images. The links between them have " +
	"100 Mbit/s and a round trip of 50 ms, and the database is at the centre. Glance runs at the centre. " +
	"Glimpse has one node at each place, which knows only the Ceph there."

// siteCloud is a centre and two sites. Glance and Glimpse use the same Cephs, and each has its own database.
type siteCloud struct {
	*workload
	zones           *testenv.Zones
	centre          *cephSite
	sites           []*cephSite // without the centre
	glance, glimpse *siteService
}

// cephSite is a place with a Ceph. Its store has the name of the place.
type cephSite struct {
	*testenv.Site
	ceph *testenv.CephCluster
	node *testenv.Node
	nova *callers
}

// siteService is the Image service of all sites.
type siteService struct {
	name   string
	centre *glimpse               // the API at the centre, for this program
	apiAt  func(*cephSite) string // the URL for the hosts of a site
}

const adminRoles, memberRoles = "admin,member,reader", "member,reader"

// asAdmin adds the headers that Keystone's middleware would add.
type asAdmin struct{}

func (asAdmin) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for name, v := range map[string]string{
		"X-Identity-Status": "Confirmed", "X-User-Id": "admin", "X-Project-Id": "tenant",
		"X-Roles": adminRoles + ",service", // Glance takes locations in Ceph only from services
	} {
		r.Header.Set(name, v)
	}
	return http.DefaultTransport.RoundTrip(r)
}

// startSiteCloud starts the Cephs and the hosts of Nova.
func (l *workload) startSiteCloud() *siteCloud {
	http.DefaultClient.Transport = asAdmin{} // each workload has its own process
	c := &siteCloud{workload: l, zones: testenv.NewZones(l, "", "centre", "east", "west")}
	c.zones.Set(siteLink)
	c.centre = &cephSite{Site: c.zones.Site(0), ceph: c.zones.Site(0).NewCeph(l)}
	for _, at := range []*testenv.Site{c.zones.Site(1), c.zones.Site(2)} {
		s := &cephSite{Site: at, ceph: at.NewCeph(l, "vms", "volumes")}
		s.nova = l.startCallers(s, "nova", testenv.InstalledGlance)
		c.sites = append(c.sites, s)
	}
	return c
}

func (c *siteCloud) places() []*cephSite { return append([]*cephSite{c.centre}, c.sites...) }

// glanceWithHeaders makes Glance read the identity of callers from the same headers as Glimpse.
const glanceWithHeaders = `[pipeline:glance-api]
pipeline = versionnegotiation context rootapp
[filter:versionnegotiation]
paste.filter_factory = glance.api.middleware.version_negotiation:VersionNegotiationFilter.factory
[filter:context]
paste.filter_factory = glance.api.middleware.context:ContextMiddleware.factory
[composite:rootapp]
paste.composite_factory = glance.api:root_app_factory
/: apiversions
/v2: apiv2app
[app:apiversions]
paste.app_factory = glance.api.versions:create_resource
[app:apiv2app]
paste.app_factory = glance.api.v2.router:API.factory
`

func (c *siteCloud) startGlance() (stop func()) {
	dsn, paste := testenv.MariaDB(c), filepath.Join(c.TempDir(), "paste.ini")
	testenv.NewestGlance.CreateTables(c, dsn)
	c.check(os.WriteFile(paste, []byte(glanceWithHeaders), 0o600))
	config := []string{
		"[DEFAULT]", "enabled_backends = centre:rbd,east:rbd,west:rbd", "show_image_direct_url = true", "show_multiple_locations = true",
		"[glance_store]", "default_backend = centre", "[paste_deploy]", "config_file = " + paste,
		"[oslo_concurrency]", "lock_path = " + filepath.Dir(paste),
	}
	for _, s := range c.places() {
		config = append(config, "["+s.Name+"]",
			"rbd_store_ceph_conf = "+s.ceph.Conf, "rbd_store_user = "+s.ceph.User, "rbd_thin_provisioning = true")
	}
	c.reportConfig("glance", "\n"+strings.Join(config, "\n"))
	database, err := url.Parse(dsn)
	c.check(err)
	database.Host = c.centre.Expose(c, database.Host)
	server, api := c.centre.StartGlance(c, database.String(), config...)
	c.glance = &siteService{"Glance", &glimpse{base: server.URL("")}, func(*cephSite) string { return api }}
	return server.Stop
}

// startGlimpse starts one node at each place. The stores of the sites get the rules, unless those are "".
func (c *siteCloud) startGlimpse(rules string) {
	for _, s := range c.places() {
		sets := []string{
			"cluster.profile=wan", "auth.mode=trusted-headers", "api.show_multiple_locations=true", "api.show_image_direct_url=true",
		}
		keys := []string{
			"type=rbd", "zone=" + s.Name, "conf=" + s.ceph.Conf, "user=" + s.ceph.User, "pool=" + s.ceph.Pool, "thin_provisioning=true",
		}
		if rules != "" && s != c.centre {
			keys = append(keys, "keep="+rules)
		}
		for _, key := range keys {
			sets = append(sets, "stores."+s.Name+"."+key)
		}
		sets = append(sets, "default_store="+s.Name, "cache.memory.size=512MiB")
		c.reportConfig("glimpse at "+s.Name, strings.Join(sets, " "))
		s.node = c.zones.NewMember(c, c.cephBinary(), s.Site, s.Name, sets...)
		s.node.Start()
	}
	c.glimpse = &siteService{"Glimpse", &glimpse{base: c.centre.node.URL("")}, func(s *cephSite) string { return s.node.URL("") }}
	c.waitForNodes()
}

// waitForNodes waits until each node sees all others, and none of them is warming.
func (c *siteCloud) waitForNodes() {
	for _, s := range c.places() {
		c.waitUntil("the node at "+s.Name+" sees all nodes", func() bool {
			answer, err := c.glimpse.centre.send(c.ctx, http.MethodGet, s.node.URL("/glimpse/v1/nodes"), nil)
			return err == nil && strings.Count(string(answer), `"state":"ready"`) >= len(c.sites)
		})
	}
}

// waitUntil ends the workload if the condition is false for minutes.
func (c *siteCloud) waitUntil(what string, done func() bool) {
	if !c.waitAtMost(3*time.Minute, done) {
		c.Fatalf("no end of the wait until %s", what)
	}
}

func (c *siteCloud) waitAtMost(limit time.Duration, done func() bool) bool {
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()
	err := poll(ctx, 100*time.Millisecond, func() (bool, error) { return done(), nil })
	c.check(c.ctx.Err())
	return err == nil
}

func (c *siteCloud) pause(d time.Duration) { c.waitAtMost(d, func() bool { return false }) }

// upload uploads a public image with the tag golden to the centre.
func (c *siteCloud) upload(s *siteService, file string) string {
	answer, err := s.centre.send(c.ctx, http.MethodPost, s.centre.url("/v2/images"),
		map[string]any{"disk_format": "raw", "container_format": "bare", "visibility": "public", "tags": []string{"golden"}})
	c.check(err)
	var r imageRecord
	c.check(json.Unmarshal(answer, &r))
	c.check(uploadBody(c.ctx, s.centre.file(r.ID), file))
	return r.ID
}

// hasCopy reports whether the store of a site has an image.
func (c *siteCloud) hasCopy(s *siteService, at *cephSite, id string) bool {
	r, err := s.centre.show(c.ctx, id)
	c.check(err)
	return slices.Contains(strings.Split(r.Stores, ","), at.Name)
}

// countTraffic returns a function that returns the MiB that the site has received and sent over the WAN since now.
func (s *cephSite) countTraffic() func() float64 {
	total := func() int64 { in, out := s.Traffic(); return in + out }
	before := total()
	return func() float64 { return float64(total()-before) / (1 << 20) }
}

// apiFor returns the URL at which this program reaches the server that the hosts of a site use.
func (s *siteService) apiFor(at *cephSite) string {
	if s.name == "Glance" {
		return s.centre.base
	}
	return s.apiAt(at)
}

// row returns the name of a result.
func (s *siteService) row(name string) string { return fmt.Sprint(name, ", ", s.name) }

// goal returns the goal for a result. Glance has none.
func (s *siteService) goal(limit float64) float64 {
	if s.name == "Glance" {
		return noGoal
	}
	return limit
}
