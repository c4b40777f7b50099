package backendtest

import (
	"bytes"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// testHoles also uses holes at the begin and at the end, and a size that is not announced.
func testHoles(t *testing.T, s backends.Store, o Options) {
	if o.Caps.ReadOnly {
		return
	}
	w, err := s.Create(t.Context(), "holes-0", -1)
	testkit.Must(t, err)
	sparse, ok := w.(backends.SparseWriter)
	if !ok {
		testkit.Must(t, w.Cancel())
		return
	}
	sparse.LeaveHoles()
	const hole = 3 << 20
	data := MakeData(1<<20 + 100)
	clear(data[100_000:400_000]) // a hole that the writer finds itself
	for range 2 {
		testkit.Must(t, sparse.WriteHole(hole))
		write(t, w, data)
	}
	testkit.Must(t, sparse.WriteHole(hole))
	at, err := w.Commit(t.Context())
	testkit.Must(t, err)
	zeros := make([]byte, hole)
	if got, err := readRange(t.Context(), s, at, "", 0, -1); err != nil || !bytes.Equal(got, slices.Concat(zeros, data, zeros, data, zeros)) {
		t.Errorf("read %d bytes, %v", len(got), err)
	}
	if w, err = s.Create(t.Context(), "holes-1", 10); err != nil {
		t.Fatal(err)
	}
	if err := w.(backends.SparseWriter).WriteHole(11); err == nil {
		t.Error("a hole exceeded the announced size")
	}
	testkit.Must(t, w.Cancel())
}
