package file

import (
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
)

func TestEarlySyncsRunOneAtATimeAndReportErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s earlySync
		results := make(chan error)
		write := func(n int) error {
			defer synctest.Wait()
			return s.wrote(n, func() error { return <-results })
		}
		testkit.Must(t, write(syncStep-1))
		testkit.Must(t, s.wait()) // would block if a sync had begun
		for range 3 {
			testkit.Must(t, write(syncStep)) // the slow first sync delays no write
		}
		results <- syscall.EIO
		synctest.Wait()
		if err := write(1); !errors.Is(err, syscall.EIO) {
			t.Errorf("the write after a failed sync: %v", err)
		}
	})
}

// The last sync succeeds although the earlier one has lost data.
func TestCommitFailsAfterFailedEarlySync(t *testing.T) {
	dir := t.TempDir()
	w, err := open(t, Config{Folders: []Folder{{Path: dir}}}).Create(t.Context(), "a", 1)
	testkit.Must(t, err)
	_, err = w.Write([]byte{1})
	testkit.Must(t, err)
	testkit.Must(t, w.(*writer).syncs.wrote(syncStep, func() error { return syscall.EIO }))
	if _, err := w.Commit(t.Context()); err == nil {
		t.Error("the upload is acknowledged")
	}
	testkit.Must(t, w.Cancel())
	if _, err := os.Stat(dir + "/a"); err == nil {
		t.Error("the file has its name")
	}
}
