package sqlstore

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// A Galera server that aborts a transaction during a read would commit the next statements.
func TestFailedReadEndsTransaction(t *testing.T) {
	db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
	err := db.write(t.Context(), "test", func(w *writer) error {
		_, _ = engine.QueryStrings(t.Context(), w, "SELECT id FROM nowhere")
		if w.Exec("INSERT INTO glimpse_setting (name, value) VALUES ('a', 'b')") != 0 {
			t.Error("a later statement has an effect")
		}
		return nil
	})
	if err == nil || !strings.Contains(err.Error(), "nowhere") {
		t.Errorf("got %v", err)
	}
}

// SaveHashes changes many images in a transaction, and can wait for the lock of each.
func TestImageHasTimeAfterItsLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openSyncedDB(t, Config{URL: dbtest.Engines["sqlite"](t)})
		a := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage())
		b := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage())
		testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
			_, err := w.lockRow(a.ID)
			testkit.Must(t, err)
			first := w.TimeText()
			time.Sleep(time.Minute)
			_, err = w.lockRow(b.ID)
			if w.TimeText() == first {
				t.Error("the second image has the time of the first one")
			}
			return err
		}))
	})
}
