package origin

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// newSites returns a node of a zone. The light store belongs to the zone "site", and the heavy one to "centre".
func newSites(t *testing.T, zone, absent string) *pair {
	return newPair(t, func(c *settings) {
		c.Stores[0].Zone, c.Stores[1].Zone, c.Clustered = "site", "centre", true
		c.Near = func(z string) bool { return z == zone || z == "" }
		c.IsZoneRunning = func(z string) bool { return z != absent }
	})
}

func TestReadsTakeStoresOfOwnZoneFirst(t *testing.T) {
	for _, c := range []struct{ zone, absent, prefer, want string }{
		{zone: "site", want: "light"},
		{zone: "site", prefer: "heavy", want: "heavy"},
		{zone: "other", want: "heavy"},
		{zone: "other", absent: "centre", want: "light"},
	} {
		p := newSites(t, c.zone, c.absent)
		m := p.twice([]byte("data"), true)
		copies, err := p.Resolver.FindCopies(t.Context(), m, c.prefer)
		if testkit.Must(t, err); copies.Store.ID != c.want {
			t.Errorf("%+v: the node reads %s", c, copies.Store.ID)
		}
		if first := p.Resolver.stores.NameOf(p.Resolver.stores.ForCallers(m).Locations[0]); first != "heavy" {
			t.Errorf("%+v: callers see %s first", c, first)
		}
	}
}

func TestCopyOfAnotherZoneReplacesFailedZone(t *testing.T) {
	p := newSites(t, "other", "")
	copies, err := p.Resolver.FindCopies(t.Context(), p.twice([]byte("data"), true))
	testkit.Must(t, err)
	if err := copies.Next(t.Context(), chunk.ErrUnavailable); err != nil || copies.Object.OriginZone != "site" {
		t.Errorf("after a failure of the centre: %q, %v", copies.Object.OriginZone, err)
	}
}

func TestNodeWithoutCredentialsLeavesReadsToOthers(t *testing.T) {
	owner := newBench(t, nil)
	m := owner.foreign([]byte("data"), nil)
	other := newBench(t, func(c *settings) { c.Registry, c.Images, c.Stores[0].ID = owner.reg, owner.reg, "own" })
	other.Resolver.stores.SetRecorded([]*Store{{ID: "main", Zone: "site", Recorded: true, Backend: backends.Absent(backends.Caps{})}})
	if _, err := other.Resolver.Stat(t.Context(), chunk.Object{Ref: objectRef(m.ID, m.Locations[0].ID)}); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("as the coordinator: %v", err)
	}
	owner.hash(m, []byte("data"))
	r, err := other.Resolver.Resolve(t.Context(), m)
	if testkit.Must(t, err); r.Object.OriginZone != "site" {
		t.Errorf("the zone is %q", r.Object.OriginZone)
	}
	if _, err := other.stream(r.Object, 0, -1); !errors.Is(err, chunk.ErrUnresolved) {
		t.Errorf("as the home owner: %v", err)
	}
}

func TestSilentZoneIsNotAskedAgainBeforeOtherCopies(t *testing.T) {
	p := newSites(t, "other", "")
	m := p.twice([]byte("data"), true)
	if data, err := p.read(m); err != nil || string(data) != "data" || p.heavy.Opens > 0 {
		t.Errorf("%q, %v after %d reads from the centre", data, err, p.heavy.Opens)
	}
}
