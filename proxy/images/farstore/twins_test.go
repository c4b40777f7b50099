package farstore

import (
	"context"
	"errors"
	"net"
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

func TestEarlierWorkerDiffersFromAbsentOne(t *testing.T) {
	s, _ := newMemorySites(t)
	caller := s.store.(*Store).service
	s.down = true
	if _, err := caller.OpenCopy(t.Context(), registry.ImageLocation{}, "far", ""); !errors.Is(err, twins.ErrNoNode) {
		t.Errorf("absent: %v", err)
	}
	near, far := net.Pipe()
	worker := newLink(t.Context(), far, testkit.WaitLimit)
	defer worker.close()
	testkit.Must(t, worker.send(t.Context(), message{Op: opCopy, Declined: "its configuration lacks the store"}, nil))
	caller.cfg.Dial = func(context.Context, registry.NodeRow) (net.Conn, error) { return near, nil }
	_, err := caller.OpenCopy(t.Context(), registry.ImageLocation{}, "far", "")
	if !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("earlier: %v", err)
	}
}

func (faults) OpenCopyHere(context.Context, registry.ImageLocation) (twins.Copy, error) {
	return nil, twins.ErrNoNode
}
