package main

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	hostsPerSite = 6
	cutDuration  = time.Minute
)

// siteDisk is a raw disk of which a sixth is used.
type siteDisk struct {
	file    string
	zstdMiB float64
}

// runSites measures how an image reaches the Cephs of other sites on request.
func runSites(l *workload) error {
	l.describe(fmt.Sprintf("%s The image is a raw disk of %d MiB, of which programs and libraries use a sixth. "+
		"The hosts run Nova's code: they ask for a copy, poll each second, and download and import the image if they are refused. "+
		"The bytes on the WAN are those of one site in both directions, with the headers of the packets and the traffic of the database. "+
		"Each row is measured once.", siteCloudText, l.size>>20))
	c, disk := l.startSiteCloud(), l.newSiteDisk()
	l.reportValue("the image, compressed by the program zstd", disk.zstdMiB, "MiB", noGoal)

	withGlance := 0.0
	if l.beside == "" { // a comparison with releases needs no other programs
		stop := c.startGlance()
		c.measureCopies(c.glance, disk)
		withGlance = c.measureFirstBoots(c.glance, disk)
		stop()
	}

	c.startGlimpse("")
	if withGlimpse := c.measureFirstBoots(c.glimpse, disk); withGlance > 0 {
		l.reportRate("first boots: times sooner than with Glance", withGlance/withGlimpse, "", 3)
	}
	c.measureCachedCopy(disk)
	c.measureCopies(c.glimpse, disk)
	slices.SortStableFunc(l.result.Values, func(a, b value) int { return topicOf(a) - topicOf(b) })
	return nil
}

// topicOf returns the position of a result on the page, so that the results of both services are neighbours.
func topicOf(v value) int {
	topics := []string{"first boots", "one copy", "the site has", "cut", "a snapshot"}
	return slices.IndexFunc(topics, func(topic string) bool { return strings.HasPrefix(v.Name, topic) })
}

func (l *workload) newSiteDisk() siteDisk {
	file := filepath.Join(l.TempDir(), "disk")
	l.check(copySystemFiles(file, l.size/6))
	l.check(os.Truncate(file, l.size))
	return siteDisk{file, float64(len(l.run("zstd", "--stdout", file))) / (1 << 20)}
}

// uploadDisk changes some bytes first, because images with the same data share it in the cache.
func (c *siteCloud) uploadDisk(s *siteService, disk siteDisk) string {
	f, err := os.OpenFile(disk.file, os.O_WRONLY, 0)
	c.check(err)
	_, err = f.WriteString(rand.Text())
	c.check(err)
	c.check(f.Close())
	return c.upload(s, disk.file)
}

// bootRequest boots guests as an admin, who may ask for a copy.
func bootRequest(s *siteService, at *cephSite, id string, hosts int) callerRequest {
	return callerRequest{Action: "boot", Hosts: hosts, API: s.apiAt(at), Image: id, Roles: adminRoles, Store: at.Name}
}

// measureFirstBoots boots guests at both sites at once, and returns the seconds until the last one has its disk.
func (c *siteCloud) measureFirstBoots(s *siteService, disk siteDisk) float64 {
	east, west := c.sites[0].countTraffic(), c.sites[1].countTraffic() // an upload could send data ahead
	id := c.uploadDisk(s, disk)
	begin := time.Now()
	for _, at := range c.sites {
		at.nova.begin(bootRequest(s, at, id, hostsPerSite))
	}
	clones := c.sites[0].nova.countClones() + c.sites[1].nova.countClones()
	seconds, mib := time.Since(begin).Seconds(), max(east(), west())
	c.reportRate(s.row("first boots: clones among 12 guests"), clones, "", s.goal(2*hostsPerSite))
	c.reportValue(s.row("first boots: until the last disk exists"), seconds, "s", noGoal)
	c.reportValue(s.row("first boots: WAN of the busier site"), mib, "MiB", noGoal)
	c.reportValue(s.row("first boots: the same, relative to the image in zstd"), mib/disk.zstdMiB, "", s.goal(1.2))
	return seconds
}

// measureCachedCopy boots guests from an image that somebody has downloaded at the site.
func (c *siteCloud) measureCachedCopy(disk siteDisk) {
	s, at := c.glimpse, c.sites[0]
	id := c.uploadDisk(s, disk)
	_, err := s.centre.send(c.ctx, http.MethodGet, s.apiAt(at)+"/v2/images/"+id+"/file", nil)
	c.check(err)
	traffic := at.countTraffic()
	if at.nova.begin(bootRequest(s, at, id, 1)).countClones() != 1 {
		c.Fatal("the guest of a cached image is no clone")
	}
	c.reportValue(s.row("the site has the image cached: WAN relative to the image in zstd"), traffic()/disk.zstdMiB, "", 0.05)
}

// measureCopies copies an image to a site without and with a cut of the WAN. Between the copies, a guest makes a snapshot.
func (c *siteCloud) measureCopies(s *siteService, disk siteDisk) {
	at := c.sites[0]
	id := c.uploadDisk(s, disk)
	traffic, begin := at.countTraffic(), time.Now()
	c.requestCopy(s, at, id)
	c.waitUntil("the copy exists", func() bool { return c.hasCopy(s, at, id) })
	plain := traffic()
	c.reportValue(s.row("one copy: duration"), time.Since(begin).Seconds(), "s", noGoal)
	c.reportValue(s.row("one copy: WAN"), plain, "MiB", noGoal)
	c.measureSnapshot(s, at, id, disk)

	id = c.uploadDisk(s, disk)
	traffic = at.countTraffic()
	c.requestCopy(s, at, id)
	c.check(poll(c.ctx, 10*time.Millisecond, func() (bool, error) { return traffic() > plain/2, nil }))
	c.zones.Disconnect(at.Site)
	c.pause(cutDuration)
	if c.hasCopy(s, at, id) {
		c.Fatal("the copy was complete before the cut")
	}
	c.zones.Reconnect(at.Site)
	begin, copies := time.Now(), 0.0
	if c.waitAtMost(3*time.Minute, func() bool { return c.hasCopy(s, at, id) }) {
		copies = 1
		c.reportValue(s.row("cut of 60 s: from its end to the complete copy"), time.Since(begin).Seconds(), "s", noGoal)
	}
	c.reportRate(s.row("cut of 60 s: complete copies"), copies, "", s.goal(1))
	c.reportValue(s.row("cut of 60 s: WAN relative to one copy"), traffic()/plain, "", s.goal(1.1))
}

func (c *siteCloud) requestCopy(s *siteService, to *cephSite, id string) {
	_, err := s.centre.send(c.ctx, http.MethodPost, s.apiFor(to)+"/v2/images/"+id+"/import",
		map[string]any{"method": map[string]string{"name": "copy-image"}, "stores": []string{to.Name}})
	c.check(err)
}

// measureSnapshot counts the traffic until the service has hashed a new snapshot. It adds the location as the newest Nova
// does. The installed Nova uses an older request, after which no service reads the data.
func (c *siteCloud) measureSnapshot(s *siteService, at *cephSite, id string, disk siteDisk) {
	traffic, r := at.countTraffic(), bootRequest(s, at, id, 1)
	r.Action = "snapshot"
	made := at.nova.begin(r).wait()[0]
	snapshot := made.Image
	_, err := s.centre.send(c.ctx, http.MethodPost, s.apiFor(at)+"/v2/images/"+snapshot+"/locations", map[string]string{"url": made.Location})
	c.check(err)
	c.waitUntil("the snapshot has a hash", func() bool {
		r, err := s.centre.show(c.ctx, snapshot)
		c.check(err)
		return r.Hash != ""
	})
	if s == c.glimpse {
		c.runServices("store-auditor", "rebalancer", "replicator")
	}
	if !c.hasCopy(s, at, snapshot) {
		c.Fatal("the snapshot is not in the store of its site")
	}
	c.reportValue(s.row("a snapshot that nobody reads: WAN relative to the image in zstd"), traffic()/disk.zstdMiB, "", s.goal(0.05))
}

// runServices runs periodic services on all nodes.
func (c *siteCloud) runServices(names ...string) {
	for _, s := range c.places() {
		for _, name := range names {
			s.Do(func() { c.run(s.node.Binary(), append([]string{"service", "run", name}, s.node.Args()...)...) })
		}
	}
}
