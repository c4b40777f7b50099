package main

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"glimpse/bench/testenv"
)

// listQueries are lists that clients really request: openstack image list, Horizon, Terraform,
// Nova (instance_uuid, when it rotates backups) and Octavia (tag).
var listQueries = []string{
	"", "marker=" + listMarker,
	"visibility=public", "visibility=private", "visibility=shared", "visibility=community", "visibility=all", "member_status=all",
	"sort=name:asc", "sort=name:asc&marker=" + listMarker, "sort=name:desc&marker=" + listMarker, "visibility=public&sort=name:asc",
	"name=image+77770", "name=snapshot", "id=in:" + listMarker, "owner=project-10", "owner=project-10&sort=name:asc", "owner=many&visibility=public", "os_hidden=true",
	"status=active", "status=queued", "tag=common", "tag=medium", "tag=medium&sort=name:asc", "tag=rare&status=active&sort=created_at:desc",
	"os_distro=ubuntu", "image_type=backup&instance_uuid=instance-4000", "disk_format=iso", "size_min=1&sort=name:asc", "size_min=2",
	"created_at=lt:2025-01-01T01:00:00Z", "updated_at=lt:2025-01-01T01:00:00Z&sort=name:asc",
}

// listMarker is a public image in the middle of the lists.
const listMarker = "00000000-0000-4000-8000-000000100000"

// listCallers are an admin, a project that owns a seventh of the images and is a member of 1,000, and a project
// that owns a thousandth.
var listCallers = []struct{ project, roles string }{{"admin", "admin,member,reader"}, {"many", "member,reader"}, {"project-5", "member,reader"}}

// runLists measures pages of 25 images.
func runLists(l *workload) error {
	l.describe(fmt.Sprintf("An admin, a project with many images and one with few request pages of 25 images from MariaDB, with %d filters "+
		"and sort orders that OpenStack's services use.", len(listQueries)))
	l.explainMisses("MariaDB reads each matching image by its id, because no index contains all columns that a list checks and sorts. For the " +
		"slowest list, these are 3,600 images that match a time and are sorted by name. In a profile, their lookups take more than " +
		"half of the time, and the sort 2 %. The 1,800 images with the same name, and the 1,000 shared images of the large project, " +
		"also bring lists above the goal.")
	dsn := testenv.MariaDB(l)
	g := l.startNode("", "auth.mode=trusted-headers", "registry.url="+dsn)
	g.stop()
	l.fillRegistry(g, dsn, l.images)
	l.check(g.restart(l.ctx))
	var all []float64
	for _, query := range listQueries {
		for _, caller := range listCallers {
			all = append(all, l.measurePages(g.url("/v2/images?limit=25&"+query), caller.project, caller.roles))
		}
		l.printLine(cmp.Or(query, "no filter") + ": " + formatNumber(slices.Max(all[len(all)-len(listCallers):])) + " ms")
	}
	l.reportValue("images", float64(l.images), "", noGoal)
	l.reportValue("usual list", median(all), "ms", noGoal)
	l.reportValue("slowest list", slices.Max(all), "ms", 10)
	return nil
}

// measurePages requests a page several times, and returns the median duration in milliseconds.
func (l *workload) measurePages(url, project, roles string) (p50 float64) {
	r, err := http.NewRequestWithContext(l.ctx, http.MethodGet, url, nil)
	l.check(err)
	r.Header = http.Header{"X-User-Id": {"u"}, "X-Project-Id": {project}, "X-Roles": {roles}}
	var took []float64
	for start := time.Now(); len(took) < 5 || len(took) < 25 && time.Since(start) < 200*time.Millisecond; {
		begin := time.Now()
		resp, err := http.DefaultClient.Do(r)
		l.check(err)
		b, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
		took = append(took, time.Since(begin).Seconds()*1e3)
		resp.Body.Close()
		l.check(err)
		if resp.StatusCode != http.StatusOK && !strings.Contains(string(b), "Invalid marker") {
			l.Fatalf("%s: %s: %.200s", url, resp.Status, b)
		}
	}
	return median(took)
}

// fillRegistry adds n images. It creates Glimpse's indexes afterwards, which is faster.
func (l *workload) fillRegistry(g *glimpse, url string, n int) {
	db, err := openRegistry(url)
	l.check(err)
	defer db.Close()
	db.SetMaxOpenConns(1)
	l.check(db.dropIndexes(l.ctx))
	l.check(db.insertImages(l.ctx, n))
	l.run(g.binary, g.arguments("db", "optimize")...)
}
