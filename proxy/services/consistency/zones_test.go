package consistency

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

func TestFarStoresAreCheckedObjectByObject(t *testing.T) {
	h := newHarness(t)
	far := mem.New("far")
	h.IsFar = func(st *origin.Store) bool { return st.Recorded }
	h.Stores.SetRecorded([]*origin.Store{
		{ID: "absent", Recorded: true, Backend: backends.Absent(backends.Caps{})},
		{ID: "far", Recorded: true, Backend: struct{ backends.Store }{far}}, // without a list
	})
	m := origintest.AddGlanceImage(t, h.db.Images, h.store, []byte("x"), nil)
	origintest.AddLocation(t, h.db.Images, m, "absent", mem.New("absent"), []byte("x"))
	origintest.AddLocation(t, h.db.Images, m, "far", mem.New("far"), []byte("x")) // the real store lacks the object
	var found []Problem
	h.Found = func(p Problem) { found = append(found, p) }
	_, err := h.Run(t.Context())
	if !errors.Is(err, backends.ErrNoCredentials) || len(found) != 1 || found[0].Where != "far" {
		t.Errorf("problems: %+v, error: %v", found, err)
	}
}

func TestAbsentSiteIsNotAskedForEachName(t *testing.T) {
	h := newHarness(t)
	h.IsFar = func(st *origin.Store) bool { return st.Recorded }
	far := mem.New("far")
	type withoutList struct {
		backends.Store
		backends.Publisher
	}
	h.Stores.SetRecorded([]*origin.Store{{ID: "far", Recorded: true, Backend: withoutList{far, far}}})
	for range 2 * parallel {
		origintest.Queue(t, h.db.Images, func(m *image.Image) { m.Locations = []image.Location{origintest.Location("far", m.ID+"-"+token)} })
	}
	var asked atomic.Int32
	h.CheckName = func(context.Context, string, string) (NameProblem, error) {
		asked.Add(1)
		return NameProblem{}, backends.ErrUnavailable
	}
	h.Found = func(p Problem) { t.Errorf("%+v", p) }
	_, err := h.Run(t.Context())
	if !errors.Is(err, backends.ErrUnavailable) || strings.Count(err.Error(), "store far") != 1 || asked.Load() > parallel {
		t.Errorf("%d requests: %v", asked.Load(), err)
	}
}
