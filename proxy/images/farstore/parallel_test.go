package farstore

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestWorkerWritesAndChecksInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		parts, data := mem.NewWithParts("far", 64), testkit.DataBytes(t, 60*64)
		parts.Delay = time.Second
		late := &origintest.LateStore{Store: parts}
		s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: late}, nil)
		w, _ := s.write(data)
		at, err := w.Commit(t.Context())
		testkit.Must(t, err)
		info, err := s.store.Stat(t.Context(), at)
		testkit.Must(t, err)
		ctx := backends.WithPurpose(t.Context(), backends.PurposeAudit)
		r, err := s.store.Open(ctx, at, info.Validator, 1, info.Size-1)
		testkit.Must(t, err)
		defer r.Close()
		if got, err := io.ReadAll(r); err != nil || !bytes.Equal(got, data[1:]) {
			t.Errorf("%d bytes, or other data: %v", len(got), err)
		}
		if reads := late.TakeMost(); reads < 16 || parts.MostParts() < 8 {
			t.Errorf("%d reads and %d parts at once", reads, parts.MostParts())
		}
		if _, err := s.store.Open(ctx, at, "former", 0, info.Size); !errors.Is(err, backends.ErrChanged) {
			t.Errorf("another version: %v", err)
		}
	})
}
