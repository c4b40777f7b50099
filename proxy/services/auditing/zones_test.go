package auditing

import (
	"context"
	"testing"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
)

// newSite returns a node whose second store belongs to another zone.
func newSite(t *testing.T, hasNodes *bool) *bench {
	reads := new(origintest.Cache)
	b := newBench(t, func(c *settings) {
		c.Clustered, c.Stores[1].Zone = true, "far"
		c.Near = func(zone string) bool { return zone == "" }
		c.HasNodes = func(context.Context, *origin.Store) (bool, error) { return *hasNodes, nil }
		c.Cache = farReads{reads}
	})
	reads.Source = b.source.Reader
	return b
}

// farReads is a cache in which only the nodes of the other zone can read data.
type farReads struct{ *origintest.Cache }

func (c farReads) Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error) {
	if o.OriginZone != "far" {
		return nil, chunk.ErrCorrupt
	}
	return c.Cache.Open(ctx, o, off, n)
}

func TestStoreOfZoneWithoutNodesIsAudited(t *testing.T) {
	hasNodes := true
	b := newSite(t, &hasNodes)
	origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data)
	b.run(1, 0)
	hasNodes = false
	b.run(2, 0)
}

func TestRepairReadsCopyOfAnotherZone(t *testing.T) {
	b := newSite(t, new(true))
	m := origintest.AddLocation(t, b.reg, b.add(data), "second", b.second, data)
	b.run(1, 0)
	b.main.Damage(m.ID, flip(data, 70))
	b.run(1, 0)
	b.checkLocations(m, data, 2)
}
