package sqlstore

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/image"

	"github.com/go-sql-driver/mysql"
)

func TestFullDiskIsReportedToUsers(t *testing.T) {
	db := &DB{dialect: mysqlDialect{}}
	for _, number := range []uint16{1021, 1114} {
		err := db.wrap(t.Context(), "create", &mysql.MySQLError{Number: number, Message: "The table is full"})
		if image.KindOf(err) != image.Unavailable || !strings.Contains(err.Error(), "disk of the image registry is full") {
			t.Errorf("%d: %v", number, err)
		}
	}
}

// A Galera server that aborts a transaction during a read would commit the next statements.
func TestFailedReadEndsTransaction(t *testing.T) {
	db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
	err := db.write(t.Context(), "test", func(w *writer) error {
		_, _ = queryStrings(t.Context(), w, "SELECT id FROM nowhere")
		if w.exec("INSERT INTO glimpse_setting (name, value) VALUES ('a', 'b')") != 0 {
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
		db := openSyncedDB(t, Config{URL: engines["sqlite"](t)})
		a, b := createImage(t, db, newQueuedImage()), createImage(t, db, newQueuedImage())
		testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
			_, err := w.lockRow(a.ID)
			testkit.Must(t, err)
			first := w.timeText()
			time.Sleep(time.Minute)
			_, err = w.lockRow(b.ID)
			if w.timeText() == first {
				t.Error("the second image has the time of the first one")
			}
			return err
		}))
	})
}
