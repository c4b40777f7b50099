//go:build servers

package backup_test

import (
	"encoding/hex"
	"strconv"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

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
	_, dsn := dbtest.NewDatabaseProxy(t, testenv.MariaDB(t))
	r := sqltest.OpenSynced(t, sqlstore.Config{URL: dsn})
	m := dbtest.NewQueuedImage()
	m.Properties = map[string]string{}
	for i := range 8 {
		m.Properties["p"+strconv.Itoa(i)] = hex.EncodeToString(testkit.Bytes(30_000))
	}
	dbtest.CreateImage(t, r, m)
	_, err := r.Backup(t.Context(), &pausingWriter{left: 1000})
	testkit.Must(t, err)
}
