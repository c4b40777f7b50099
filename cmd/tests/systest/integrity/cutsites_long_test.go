//go:build long

package integrity

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// This file has the cloud with three sites of TestNoAcknowledgedImageIsLost.

// cloudOfSites has one store at each site, and each node knows only the store of its site. The site east has two nodes.
// The site edge accepts no connections, and a rule keeps all images there. A Glance knows all stores.
type cloudOfSites struct {
	*sharedCloud
	zones *testenv.Zones
	sites []*testenv.Site // of each node
}

func newCloudOfSites(t *testing.T) *cloudOfSites {
	t.Helper()
	z, stores := testenv.NewZones(t, "", "centre", "east", "edge"), []string{"main", "east", "edge"}
	c := &cloudOfSites{zones: z, sharedCloud: &sharedCloud{dsn: z.DSN, folders: []string{t.TempDir(), t.TempDir(), t.TempDir()}}}
	z.BlockInbound(z.Site(2))
	c.db = nodetest.OpenDatabase(t, c.dsn)
	testenv.GlanceDB(t, c.dsn)
	g := testenv.Glance(t, c.dsn, c.folders[0], "[DEFAULT]", "enabled_backends = main:file,east:file,edge:file",
		"[east]", "filesystem_store_datadir = "+c.folders[1], "[edge]", "filesystem_store_datadir = "+c.folders[2])
	c.ledger = newLedger(t)
	c.removable = stores[:2]
	for i, site := range []int{0, 1, 1, 2} {
		at, store := z.Site(site), stores[site]
		sets := []string{
			"default_store=" + store, "cluster.profile=wan", "cache.memory.size=64MiB", "audit.store_period=10s", "audit.store_rate=0",
		}
		for _, key := range []string{"type=file", "path=" + c.folders[site], "shared=true", "cache=on", "zone=" + at.Name} {
			sets = append(sets, "stores."+store+"."+key)
		}
		if store == "edge" {
			sets = append(sets, "cluster.edge=true", "stores.edge.keep=[{visibility: shared}]")
		}
		n := z.NewMember(t, testenv.Binary(t), at, fmt.Sprint("n", i+1), sets...)
		n.Start()
		c.nodes, c.sites = append(c.nodes, n), append(c.sites, at)
		c.servers, c.targets = append(c.servers, n.API), append(c.targets, copyTarget{n.API, store})
	}
	c.servers = append(c.servers, g.Addr)
	nodetest.WaitForCluster(t, c.nodes...)
	// Copies take so long that events hit them, and the centre runs the transactions of the sites.
	z.Set(testenv.Link{Delay: 4 * time.Millisecond, Rate: 200e6 / 8})
	return c
}

// cutSite cuts a site off, also from the database. After the longer cuts, the other nodes have given up its nodes.
func (c *cloudOfSites) cutSite() {
	site := c.zones.Site(1 + c.r.IntN(2))
	c.zones.Disconnect(site)
	defer c.zones.Reconnect(site)
	nodetest.Pause(c.t.Context(),
		[]time.Duration{time.Second, 3 * time.Second, 6 * time.Second, 20 * time.Second}[c.r.IntN(4)])
	if c.r.IntN(2) == 0 {
		c.expireLeases() // the site goes on with work that it has lost
	}
}

// killDuringCut kills a node whose last messages have not arrived. The other nodes see no end of its connections.
func (c *cloudOfSites) killDuringCut() {
	i := 1 + c.r.IntN(len(c.nodes)-1)
	c.zones.Disconnect(c.sites[i])
	defer c.zones.Reconnect(c.sites[i]) // after a failure, so that the clients end
	nodetest.Pause(c.t.Context(), time.Duration(c.r.IntN(2000))*time.Millisecond)
	c.nodes[i].Kill()
	c.expireLeases() // it fails if the database keeps the locks of the node
	c.zones.Reconnect(c.sites[i])
	c.nodes[i].Start()
}

func (c *cloudOfSites) waitUntilConnected() {
	nodetest.WaitForCluster(c.t, c.nodes...)
	for _, n := range c.nodes {
		c.waitUntilFullyReady(n)
	}
}

// checkCopies waits until all copies have ended, and the rule has brought each image to the edge. Then it reads the
// files, because a download could come from a cache or from another copy.
func (c *cloudOfSites) checkCopies() {
	c.t.Helper()
	testkit.Eventually(c.t, func() (bool, string) {
		jobs := queryTexts(c.t, c.db, `SELECT CONCAT_WS(' ', image_id, store, state, 'due in',
			due DIV 1000000 - UNIX_TIMESTAMP(), 's', lease, failure) FROM glimpse_copy_jobs`)
		missing := queryTexts(c.t, c.db, `SELECT CONCAT(id, IF(id IN (SELECT image_id FROM glimpse_keep_copies),
			' (counts as removed)', '')) FROM images WHERE status = 'active' AND id NOT IN
			(SELECT image_id FROM image_locations WHERE deleted = 0 AND meta_data LIKE '%"edge"%')`)
		return len(jobs)+len(missing) == 0, fmt.Sprintf("jobs: %q, images not at the edge: %q", jobs, missing)
	})
	for _, v := range slices.DeleteFunc(slices.Clone(c.images), func(v *trackedImage) bool { return v.status != "active" }) {
		for _, file := range queryTexts(c.t, c.db, "SELECT SUBSTR(value, 8) FROM image_locations WHERE deleted = 0 AND image_id = '"+v.id+"'") {
			if data, err := os.ReadFile(file); err != nil || !bytes.Equal(data, v.data) {
				c.t.Errorf("the copy %s has %d bytes, not the %d of its image: %v", file, len(data), len(v.data), err)
			}
		}
	}
}
