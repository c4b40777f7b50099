//go:build long

package usercommands

import (
	"testing"

	"glimpse/bench/testenv"
)

func TestEachCommandWorksWithNewestGlance(t *testing.T) {
	glance := startGlance(t, testenv.NewestGlance)
	apache := testenv.Apache(t, glance)
	node := testenv.Glimpse(t, "registry.url="+apache).URL("")
	for _, c := range []cloud{
		{name: "uwsgi", endpoint: glance},
		{name: "apache", endpoint: apache},
		{name: "access-rules", endpoint: apache, isRestricted: true},
		{name: "node-in-front", endpoint: node, offers: disks},
		{name: "node-with-access-rules", endpoint: node, isRestricted: true},
	} {
		c.run(t, table)
	}
}

func TestEachCommandWorksWithOldGlance(t *testing.T) {
	cloud{name: "eventlet", endpoint: startGlance(t, testenv.InstalledGlance)}.run(t, table)
}

func TestEachCommandWorksWithRestrictedNode(t *testing.T) {
	node := startNode(t)
	onlyV2 := func(status string) string {
		return testenv.Nginx(t, `client_max_body_size 0; location = / { return 200; }
			location /v2/ { proxy_pass `+node+`; } location / { return `+status+`; }`).URL
	}
	for _, c := range []cloud{
		{name: "access-rules", endpoint: node, isRestricted: true},
		{name: "proxy-forbids", endpoint: onlyV2("403")},
		{name: "proxy-disconnects", endpoint: onlyV2("444")},
	} {
		c.run(t, table)
	}
}

func TestNightlyBuildsWorkWithGlance(t *testing.T) {
	runNightlyStory(t, startGlance(t, testenv.NewestGlance), startGlance(t, testenv.InstalledGlance))
}
