package importing

import (
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/operations"
	"glimpse/registry"
)

func TestSmallCopyEndsBeforeLargeOne(t *testing.T) {
	s := newSite(t)
	s.zones = map[string]string{"main": "centre", "second": "n1", "third": "n1"}
	s.configure = func(c *Config) { c.MaxParallel = 1 }
	var writes atomic.Int64
	n := s.startWith("n1", s.reg, func(b backends.Store) backends.Store { return notingStore{b, func() { writes.Add(1) }} })
	large, err := n.cfg.Uploader.Upload(t.Context(), operations.Upload{Image: n.queue(), Body: strings.NewReader(strings.Repeat(data, 10)), Announced: -1})
	testkit.Must(t, err)
	small, before := n.active(), writes.Load()

	s.stores["second"].held.Store(true)
	held := n.copyTo(large, "second")
	testkit.WaitUntil(t, "the large copy has the only slot", func() bool { return writes.Load() > before })
	s.checkStatus(registry.TaskSuccess, n.copyTo(small, "third"))
	s.stores["second"].held.Store(false)
	s.checkStatus(registry.TaskSuccess, held)
}
