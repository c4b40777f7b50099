package consistency

import (
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/proxy/origin"
	"glimpse/proxy/origin/origintest"
)

func TestFarStoresAreCheckedObjectByObject(t *testing.T) {
	h := newHarness(t)
	far := mem.New("far")
	h.IsFar = func(st *origin.Store) bool { return st.Recorded }
	h.Stores.SetRecorded([]*origin.Store{
		{ID: "absent", Recorded: true, Backend: backends.Absent(backends.Caps{})},
		{ID: "far", Recorded: true, Backend: struct{ backends.Store }{far}}, // without a list
	})
	m := origintest.AddGlanceImage(t, h.db, h.store, []byte("x"), nil)
	origintest.AddLocation(t, h.db, m, "absent", mem.New("absent"), []byte("x"))
	origintest.AddLocation(t, h.db, m, "far", mem.New("far"), []byte("x")) // the real store lacks the object
	var found []Problem
	h.Found = func(p Problem) { found = append(found, p) }
	_, err := h.Run(t.Context())
	if !errors.Is(err, backends.ErrNoCredentials) || len(found) != 1 || found[0].Where != "far" {
		t.Errorf("problems: %+v, error: %v", found, err)
	}
}
