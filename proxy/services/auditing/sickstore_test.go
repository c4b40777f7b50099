package auditing

import (
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
)

func TestNodeWithRefusedKeyLeavesAuditsToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &origintest.FlakyStore{}
		b := newBench(t, func(c *settings) { c.Stores[0].Backend, c.Period = f, 2*time.Hour })
		f.Store = b.main
		b.source.SetPeers(origintest.HealthyPeer(data))
		for range 10 {
			_, err := b.source.Resolver.Resolve(t.Context(), b.add(data)) // in a cluster, another node finds the size
			testkit.Must(t, err)
		}
		time.Sleep(48 * time.Hour)
		b.run(0, 0) // their audits are spread over the next two hours
		time.Sleep(2 * time.Hour)
		f.StatErr, f.OpenErr = fs.ErrPermission, fs.ErrPermission
		b.run(0, maxStoreFailures)
	})
}
