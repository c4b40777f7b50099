package auditing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
)

func TestAuditAndRepairUseParallelRequests(t *testing.T) {
	large := backendtest.MakeData(60*64 + 1)
	for name, damaged := range map[string][]byte{"one chunk": flip(large, 700), "most chunks": large[:100]} {
		synctest.Test(t, func(t *testing.T) {
			parts := mem.NewWithParts("m", 64)
			parts.Delay = time.Second
			main, second := &origintest.LateStore{Store: parts}, &origintest.LateStore{}
			b := newBench(t, func(c *settings) {
				second.Store, c.Stores[0].Backend, c.Stores[1].Backend = c.Stores[1].Backend, main, second
				c.Period = time.Hour
			})
			b.main = parts.Store
			b.source.Reader.SetBuffers(origin.NewCommandMemory(geometry.ChunkSize))
			m := origintest.AddLocation(t, b.reg, b.add(large), "second", b.second, large)
			b.run(0, 0)
			time.Sleep(2 * time.Hour)
			if b.run(2, 0); main.TakeMost() < 16 || second.TakeMost() < 16 {
				t.Errorf("%s: the audit sends few requests at once", name)
			}
			b.main.Damage(m.ID, damaged)
			time.Sleep(2 * time.Hour)
			began := time.Now()
			b.run(2, 0)
			// One request after the other needs a second for each chunk.
			if took := time.Since(began); took > 40*time.Second || parts.MostParts() < 3 || b.Count(Repaired) != 1 {
				t.Errorf("%s: %d repairs in %s, %d parts at once", name, b.Count(Repaired), took, parts.MostParts())
			}
			b.checkLocations(m, large, 2)
		})
	}
}

// decaying calls decay when the repair creates its object.
type decaying struct {
	backends.Store
	decay func()
}

func (s *decaying) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	s.decay()
	return s.Store.Create(ctx, key, size)
}

func TestRepairComparesEachChunkAgain(t *testing.T) {
	var s decaying
	b := newBench(t, func(c *settings) { s.Store, c.Stores[0].Backend = c.Stores[0].Backend, &s })
	b.source.Reader.SetBuffers(origin.NewCommandMemory(geometry.ChunkSize))
	m := origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data)
	b.run(2, 0)
	b.main.Damage(m.ID, flip(data, 70))
	s.decay = func() { b.main.Damage(m.ID, flip(data, 0, 70, 200)) }
	if b.run(2, 0); b.Count(Repaired) != 1 {
		t.Errorf("%d repairs", b.Count(Repaired))
	}
	b.checkLocations(m, data, 2)
}
