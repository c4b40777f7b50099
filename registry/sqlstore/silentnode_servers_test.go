//go:build servers

package sqlstore

import (
	"encoding/hex"
	"strconv"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// For the server, a site that is cut off looks like a transaction that sends nothing more.
func TestSilentNodeLosesItsLocks(t *testing.T) { runOnServers(t, testSilentNodeLosesItsLocks) }

func testSilentNodeLosesItsLocks(t *testing.T, url string) {
	_, dsn := newDatabaseProxy(t, url)
	db := openSyncedDB(t, Config{URL: dsn})
	m := createImage(t, db, newQueuedImage())
	var otherErr error
	_, err := db.Update(t.Context(), m.ID, func(silent *image.Image) error {
		silent.MinDisk = 1
		for range 2 { // on a busy machine, the server may be late for the first request
			_, otherErr = db.Update(t.Context(), m.ID, func(m *image.Image) error { m.MinRAM = 2; return nil })
			if otherErr == nil {
				break
			}
		}
		return nil
	})
	testkit.Must(t, otherErr)
	if got := getImage(t, db, m.ID); image.KindOf(err) != image.Unavailable || got.MinDisk != 0 || got.MinRAM != 2 {
		t.Errorf("got %d and %d after %v", got.MinDisk, got.MinRAM, err)
	}
}

// pausingWriter pauses once after some bytes, for longer than silenceSeconds.
type pausingWriter struct{ left int }

func (w *pausingWriter) Write(b []byte) (int, error) {
	if w.left > 0 && len(b) >= w.left {
		time.Sleep(14 * time.Second)
	}
	w.left -= len(b)
	return len(b), nil
}

func TestBackupWaitsForASlowReader(t *testing.T) {
	t.Parallel()
	_, dsn := newDatabaseProxy(t, testenv.MariaDB(t))
	r := openSyncedDB(t, Config{URL: dsn})
	m := newQueuedImage()
	m.Properties = map[string]string{}
	for i := range 8 {
		m.Properties["p"+strconv.Itoa(i)] = hex.EncodeToString(testkit.Bytes(30_000))
	}
	createImage(t, r, m)
	_, err := r.Backup(t.Context(), &pausingWriter{left: 1000})
	testkit.Must(t, err)
}
