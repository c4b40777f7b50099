package farstore

import (
	"context"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/proxy/images/twins"
	"glimpse/registry"
	"glimpse/registry/sqlstore/sqltest"
)

// markedCopy sees only its own test object.
type markedCopy struct{}

func (markedCopy) Facts() twins.Facts                                { return twins.Facts{Size: 4} }
func (markedCopy) Mark(context.Context) (string, error)              { return "own", nil }
func (markedCopy) Sees(_ context.Context, name string) (bool, error) { return name == "own", nil }
func (markedCopy) Close()                                            {}

func (s *sites) OpenCopyHere(context.Context, registry.ImageLocation) (twins.Copy, error) {
	return markedCopy{}, nil
}

func TestHypervisorMakesNoWorkerWriteATestObject(t *testing.T) {
	for _, isMember := range []bool{true, false} {
		s, store := newMemorySites(t)
		s.isMember = isMember
		m := origintest.AddGlanceImage(t, s.db.(*sqltest.Store), store, []byte("data"), nil)
		l := registry.ImageLocation{ImageID: m.ID, Location: m.Locations[0]}
		c, err := s.store.(*Store).service.OpenCopy(t.Context(), l, "far", "")
		testkit.Must(t, err)
		if name, err := c.Mark(t.Context()); (name == "own" && err == nil) != isMember || c.Facts().Size != 4 {
			t.Errorf("member %v: %q %v %+v", isMember, name, err, c.Facts())
		}
		for _, name := range []string{"own", "other"} {
			if seen, err := c.Sees(t.Context(), name); seen != (name == "own") || err != nil {
				t.Errorf("%s: %v %v", name, seen, err)
			}
		}
		c.Close()
	}
}

func (faults) OpenCopyHere(context.Context, registry.ImageLocation) (twins.Copy, error) {
	return nil, twins.ErrNoNode
}
