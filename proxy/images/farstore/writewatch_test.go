package farstore

import (
	"log/slog"
	"sync"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/sqlstore/sqltest"
)

func TestWorkerNoticesThatItsStoreIsFull(t *testing.T) {
	store := fullStore{mem.New("far")}
	watch := backends.NewWriteWatch(store, slog.New(slog.DiscardHandler))
	s := newSites(t, sqltest.New(t, 0), origin.Store{Backend: store, Writes: watch}, nil)
	w, _ := s.write([]byte("data"))
	if _, err := w.Commit(t.Context()); err == nil {
		t.Fatal("the store has taken the data")
	}
	testkit.Must(t, w.Cancel())
	s.serving.Wait()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { watch.Run(t.Context(), false) })
	testkit.WaitUntil(t, "the watch knows the reason", func() bool { return watch.Health().Refusal == backends.RefusalFull })
}
