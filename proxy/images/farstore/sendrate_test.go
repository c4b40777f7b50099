package farstore

import (
	"bytes"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/pause"
)

// Each turn takes longer than a worker may be silent.
func TestReadsKeepSendRateOfWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		want := testkit.Bytes(50_000)
		s := newSites(t, nil, origin.Store{Backend: scriptedStore{data: func() io.Reader { return bytes.NewReader(want) }}}, nil)
		s.worker.cfg.SendRate = &pause.Rate{}
		s.worker.cfg.SendRate.SetLimit(50)
		began := time.Now()
		r, err := s.store.Open(t.Context(), anywhere, "", 0, -1)
		testkit.Must(t, err)
		defer r.Close()
		got, err := io.ReadAll(r)
		if took := time.Since(began).Seconds(); err != nil || !bytes.Equal(got, want) || took < 900 || took > 1100 {
			t.Errorf("%d bytes in %.0f s: %v", len(got), took, err)
		}
	})
}
