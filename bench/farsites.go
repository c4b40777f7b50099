package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

const (
	farSites      = 15
	farRoundTrip  = 150 * time.Millisecond
	tinyImageSize = 10 << 10
	// handful is the goal for new connections: a node may fill its pool once.
	handful = 8
)

// farCloud is a centre and many sites. Each place has one node, and a folder as its store.
type farCloud struct {
	*workload
	zones *testenv.Zones
	db    registry
	nodes []*testenv.Node // the centre is first
	apis  []*glimpse
}

// runFarSites measures requests and copies at sites that are far from the database.
func runFarSites(l *workload) error {
	l.describe(fmt.Sprintf("A centre with the database, and first one site, then %d. Each place has one node, and a folder as its store. "+
		"The links have 100 Mbit/s, and each row names their round trip. The round trips of a request are its median time through the site's "+
		"node, divided by the round trip. For Nova's requests, all sites ask for a copy of 100 KiB at once, and poll each second. "+
		"Meanwhile a client changes this image at the centre. New connections are those of both nodes to the database.", farSites))
	http.DefaultClient.Transport = asAdmin{} // each workload has its own process
	names := []string{"centre"}
	for i := range farSites {
		names = append(names, fmt.Sprintf("site%02d", i+1))
	}
	c := &farCloud{workload: l, zones: testenv.NewZones(l, "", names...)}
	var err error
	c.db, err = openRegistry(c.zones.DSN)
	l.check(err)
	defer c.db.Close()
	l.check(c.db.execAll(l.ctx, "SET GLOBAL max_connections = 151")) // the default of MariaDB

	c.growTo(1)
	c.measureConnections()
	c.measureRoundTrips()
	l.reportValue("50 ms, a rule copies 50 images of 10 KiB", c.timeRule(tinyImageSize), "s", 30)
	seconds := c.timeRule(keptImageSize)
	l.reportValue("50 ms, a rule copies 50 images of 8 MiB", seconds, "s", noGoal)
	l.reportValue("the same, relative to the time of the link", seconds*float64(siteLink.Rate)/(keptImages*keptImageSize), "", 1.5)

	c.growTo(farSites)
	c.measureSpread("150 ms, Nova's requests", c.askLikeNova)
	c.measureSpread("150 ms, a rule", func(ctx context.Context, id string) error { return c.tag(ctx, id, "everywhere") })
	return nil
}

// setRoundTrip changes all links, and gives the nodes time to notice.
func (c *farCloud) setRoundTrip(d time.Duration) {
	c.zones.Set(testenv.Link{Delay: d / 2, Rate: siteLink.Rate})
	c.wait(4 * time.Second)
}

// growTo starts nodes until this number of sites runs. The links have no delay meanwhile, to save time.
func (c *farCloud) growTo(sites int) {
	c.zones.Set(testenv.Link{})
	for i := len(c.nodes); i <= sites; i++ {
		at := c.zones.Site(i)
		sets := []string{
			"cluster.profile=wan", "auth.mode=trusted-headers", "api.show_multiple_locations=true",
			fmt.Sprint("api.image_location_quota=", farSites+1), "default_store=" + at.Name,
		}
		keys := []string{"type=file", "shared=true", "zone=" + at.Name, "path=" + c.TempDir()}
		if i > 0 {
			keys = append(keys, "keep=[{tag: everywhere, owner: tenant}, {tag: "+at.Name+", owner: tenant}]")
		}
		for _, key := range keys {
			sets = append(sets, "stores."+at.Name+"."+key)
		}
		if i <= 1 {
			c.reportConfig("glimpse at "+at.Name, strings.Join(sets, " "))
		}
		n := c.zones.NewMember(c, c.binary, at, at.Name, sets...)
		n.Start()
		c.nodes, c.apis = append(c.nodes, n), append(c.apis, &glimpse{base: n.URL("")})
	}
	ctx, cancel := context.WithTimeout(c.ctx, 3*time.Minute)
	defer cancel()
	c.check(poll(ctx, time.Second, func() (bool, error) { return testenv.CheckCluster(c.nodes...) == nil, nil }))
	c.wait(8 * time.Second) // the nodes learn the stores and rules of the others
}

// measureConnections lets four clients with pauses use the site's node.
func (c *farCloud) measureConnections() {
	const clients = 4
	site := c.apis[1]
	var ids []string
	for range clients {
		ids = append(ids, c.uploadFile(c.apis[0], c.newImageFile(tinyImageSize)))
	}
	count := func(name string, roundTrip time.Duration, requests int, send func(id string) error) {
		c.setRoundTrip(roundTrip)
		before := c.serverStatus(c.db, "Connections")
		var all errgroup.Group
		for _, id := range ids {
			all.Go(func() (err error) {
				for i := 0; i < requests/clients && err == nil; i++ {
					err = send(id)
					c.wait(100 * time.Millisecond)
				}
				return err
			})
		}
		c.check(all.Wait())
		c.reportValue(name+": new connections", c.serverStatus(c.db, "Connections")-before, "", handful)
	}
	count("2 ms, 120 changes", 2*time.Millisecond, 120, func(id string) error { return site.rename(c.ctx, id) })
	count("50 ms, 240 lists", 2*siteLink.Delay, 240, func(string) error {
		_, err := site.send(c.ctx, http.MethodGet, site.url("/v2/images"), nil)
		return err
	})
}

func (c *farCloud) measureRoundTrips() {
	c.setRoundTrip(farRoundTrip)
	site, id := c.apis[1], ""
	requests := []struct {
		name string
		goal float64
		send func()
	}{
		{"create with upload", 15, func() { id = c.uploadFile(site, c.newImageFile(tinyImageSize)) }},
		{"patch", 5, func() { c.check(site.rename(c.ctx, id)) }},
		{"delete", 12, func() { c.check(site.remove(c.ctx, id)) }},
	}
	trips := make([][]float64, len(requests))
	for range 3 {
		for i, r := range requests {
			begin := time.Now()
			r.send()
			trips[i] = append(trips[i], float64(time.Since(begin))/float64(farRoundTrip))
		}
	}
	for i, r := range requests {
		c.reportValue("150 ms, "+r.name+": round trips", median(trips[i]), "", r.goal)
	}
}

// timeRule gives many images the tag of the first site, and returns the seconds until the site has them all.
func (c *farCloud) timeRule(size int64) float64 {
	c.zones.Set(testenv.Link{})
	var ids []string
	for range keptImages {
		ids = append(ids, c.uploadFile(c.apis[0], c.newImageFile(size)))
	}
	c.setRoundTrip(2 * siteLink.Delay)
	ctx, cancel := context.WithTimeout(c.ctx, 5*time.Minute)
	defer cancel()
	begin := time.Now()
	for _, id := range ids {
		c.check(c.tag(ctx, id, c.zones.Site(1).Name))
	}
	for _, id := range ids {
		c.check(poll(ctx, 100*time.Millisecond, func() (bool, error) { return c.countCopies(id) > 0, nil }))
	}
	return time.Since(begin).Seconds()
}

// measureSpread brings one image to all sites, and changes its record at the centre meanwhile.
func (c *farCloud) measureSpread(name string, start func(ctx context.Context, id string) error) {
	id := c.uploadFile(c.apis[0], c.newImageFile(100<<10))
	c.setRoundTrip(farRoundTrip)
	ctx, cancel := context.WithTimeout(c.ctx, 90*time.Second)
	defer cancel()
	var clients errgroup.Group
	var slowest, failed float64
	begin := time.Now()
	clients.Go(func() error { return start(ctx, id) })
	clients.Go(func() error {
		for ; ctx.Err() == nil; c.wait(500 * time.Millisecond) {
			sent := time.Now()
			if c.apis[0].rename(c.ctx, id) != nil {
				failed++
			}
			slowest = max(slowest, time.Since(sent).Seconds())
		}
		return nil
	})
	_ = poll(ctx, 100*time.Millisecond, func() (bool, error) { return c.countCopies(id) == farSites, nil }) // the count shows a timeout
	seconds := time.Since(begin).Seconds()
	cancel()
	if err := clients.Wait(); err != nil {
		c.printLine(err.Error())
	}
	c.reportRate(name+": sites with a copy", float64(c.countCopies(id)), "", farSites)
	c.reportValue(name+": until the last copy", seconds, "s", 20)
	c.reportValue(name+": slowest PATCH at the centre", slowest, "s", 1)
	c.reportValue(name+": failed PATCH requests", failed, "", noGoal)
}

// askLikeNova asks each site's node for a copy, and polls until that node shows the copy or ctx ends.
func (c *farCloud) askLikeNova(ctx context.Context, id string) error {
	var hosts errgroup.Group
	for i, site := range c.apis[1:] {
		store := c.zones.Site(i + 1).Name
		hosts.Go(func() error {
			_, err := site.send(ctx, http.MethodPost, site.url("/v2/images/"+id+"/import"),
				map[string]any{"method": map[string]string{"name": "copy-image"}, "stores": []string{store}})
			if err == nil {
				err = poll(ctx, time.Second, func() (bool, error) {
					r, err := site.show(ctx, id)
					return slices.Contains(strings.Split(r.Stores, ","), store), err
				})
			}
			if ctx.Err() != nil {
				return nil
			}
			return err
		})
	}
	return hosts.Wait()
}

func (c *farCloud) tag(ctx context.Context, id, tag string) error {
	_, err := c.apis[0].send(ctx, http.MethodPut, c.apis[0].url("/v2/images/"+id+"/tags/"+tag), nil)
	return err
}

// countCopies returns the number of an image's stores besides the first one.
func (c *farCloud) countCopies(id string) int {
	r, err := c.apis[0].show(c.ctx, id)
	c.check(err)
	return strings.Count(r.Stores, ",")
}
