//go:build servers

package systest

import (
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// startThrottledCluster starts a cluster whose nodes report the proxies as their addresses.
func startThrottledCluster(t *testing.T, count int, more ...string) (nodes []*testenv.Node, taps []*throttlingProxy) {
	t.Helper()
	dsn, images := testenv.MariaDB(t), t.TempDir()
	join := ""
	for i := range count {
		p := newThrottlingProxy(t)
		sets := append(testenv.MemberSettings(t, "n"+string(rune('1'+i)), dsn, join, images), append([]string{"cluster.advertise.api=" + p.Addr}, more...)...)
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, sets...)
		p.to.Store(&n.API)
		n.Start()
		nodes, taps = append(nodes, n), append(taps, p)
	}
	waitForCluster(t, nodes...)
	return nodes, taps
}
