package main

import (
	"fmt"
	"time"

	"glimpse/bench/testenv"
)

const (
	keptImages    = 50
	keptImageSize = 8 << 20
)

// runSiteRules measures how images reach the Cephs of other sites without a request.
func runSiteRules(l *workload) error {
	l.describe(fmt.Sprintf("The cloud of [sites](#sites). The stores of both sites have the rule "+
		"`keep: [{tag: golden, visibility: public}]`, "+
		"and the centre receives %d such images of %d MiB while one site is cut off. Then a member creates a guest and a volume at this site, "+
		"with the code of Nova and Cinder. Neither asks for a copy. Glance has no rules, so it gets only one image. "+
		"The idle nodes have %d and then %d images with all their copies. The measurement leaves out the services that read "+
		"all images by design: the purger, once an hour on one node, and the daily searches of the keeper and the store-auditor.",
		keptImages, keptImageSize>>20, fewIdleImages, idleImages))
	c := l.startSiteCloud()
	near, away := c.sites[0], c.sites[1]
	cinder := l.startCallers(away, "cinder", testenv.NewestGlance)

	stop := c.startGlance()
	c.measureFirstDisks(c.glance, away, cinder, c.upload(c.glance, l.newImageFile(keptImageSize)))
	stop()

	c.startGlimpse("[{tag: golden, visibility: public}]")
	c.measureIdleRows()
	c.zones.Disconnect(away.Site)
	begin := time.Now()
	var ids []string
	for range keptImages {
		ids = append(ids, c.upload(c.glimpse, l.newImageFile(keptImageSize)))
	}
	l.reportValue("uploads while one site is away", time.Since(begin).Seconds(), "s", noGoal)
	copies := c.waitForCopies(near, ids)
	l.reportValue("the other site: from the first upload to the last copy", time.Since(begin).Seconds(), "s", noGoal)
	c.zones.Reconnect(away.Site)
	begin = time.Now()
	copies += c.waitForCopies(away, ids)
	l.reportValue("the absent site: from its return to the last copy", time.Since(begin).Seconds(), "s", noGoal)
	l.reportRate("copies that arrive without a command", copies, "", 2*keptImages)

	c.waitForNodes()
	c.measureFirstDisks(c.glimpse, away, cinder, ids[len(ids)-1])
	return nil
}

// waitForCopies returns how many of the images the store of a site has received. It waits as long as copies arrive.
func (c *siteCloud) waitForCopies(at *cephSite, ids []string) float64 {
	n := 0
	for n < len(ids) && c.waitAtMost(3*time.Minute, func() bool { return c.hasCopy(c.glimpse, at, ids[n]) }) {
		n++
	}
	for _, id := range ids[n:] {
		if c.hasCopy(c.glimpse, at, id) {
			n++
		}
	}
	return float64(n)
}

// measureFirstDisks creates a guest and a volume as a member. If Cinder can't clone, it does not go on to download the image.
func (c *siteCloud) measureFirstDisks(s *siteService, at *cephSite, cinder *callers, id string) {
	traffic := at.countTraffic()
	r := callerRequest{Action: "boot", Hosts: 1, API: s.apiAt(at), Image: id, Roles: memberRoles}
	clones := at.nova.begin(r).countClones()
	r.Action = "volume"
	clones += cinder.begin(r).countClones()
	c.reportRate(s.row("a member's first guest and first volume: clones"), clones, "", s.goal(2))
	c.reportValue(s.row("the same: WAN relative to the image"), traffic()/(keptImageSize>>20), "", s.goal(0.05))
}
