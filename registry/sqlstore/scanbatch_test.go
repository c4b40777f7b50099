package sqlstore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

func TestConcurrentDeletionsShareOneScan(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		const deletions = 24
		var scans atomic.Int32
		db := openSyncedDB(t, Config{URL: url, Observe: func(op string, _ time.Duration) {
			if op == "scan locations" {
				scans.Add(1)
			}
		}})
		addUploadedImages(t, db, 2*newestRows)
		dbtest.ExecAll(t, db.pool, fmt.Sprint("UPDATE image_locations SET deleted = 1 WHERE id <= ", deletions),
			"UPDATE images SET deleted = 1 WHERE id IN (SELECT image_id FROM image_locations WHERE deleted = 1)")
		db.scans.turn <- struct{}{} // an earlier scan runs
		var running sync.WaitGroup
		for i := range deletions {
			running.Go(func() {
				may, err := db.Deletions.ReapUpload(t.Context(), fmt.Sprint("i", i))
				if err != nil || (may == registry.DeleteObject) != (i > 0) {
					t.Errorf("deletion %d: %v %v", i, may, err)
				}
			})
		}
		testkit.WaitUntil(t, "all deletions wait", func() bool { return waitingKeys(db) == deletions })
		if n := db.pool.Stats().InUse; n > 0 {
			t.Errorf("the waiting deletions hold %d connections", n)
		}
		dbtest.ExecAll(t, db.pool, "UPDATE image_locations SET value = 'file:///store/i0.' WHERE id = 50")
		<-db.scans.turn
		if running.Wait(); scans.Load() != 1 {
			t.Errorf("%d scans", scans.Load())
		}
	})
}

func waitingKeys(db *DB) int {
	b := db.scans.batches.join(nil)
	db.scans.batches.mu.Lock()
	defer db.scans.batches.mu.Unlock()
	return len(b.keys)
}

func TestEndedRequestFailsNoOtherOfItsBatch(t *testing.T) {
	db := openSQLiteWithLocations(t)
	db.scans.turn <- struct{}{}
	var running sync.WaitGroup
	running.Go(func() { checkReferenced(t.Context(), t, db, "file:///store/i1.", true) })
	testkit.WaitUntil(t, "the search waits", func() bool { return waitingKeys(db) == 1 })
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	db.Deletions.scanBatch(ended, db.scans.batches.join(nil), time.Now())
	<-db.scans.turn
	running.Wait()
}

func TestBatchFindsLocationsThatChangeAfterItsScan(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		db := openWithLocations(t, url)
		dbtest.ExecAll(t, db.pool, "UPDATE image_locations SET value = '"+reservedURL+"', deleted = 1 WHERE id = 5")
		scan, err := db.Deletions.scanFor(t.Context(), "file:///new", "file:///copy")
		testkit.Must(t, err)
		dbtest.ExecAll(t, db.pool, insertLocationRow(1000, "file:///new"),
			"UPDATE image_locations SET value = 'file:///copy', deleted = 0 WHERE id = 5")
		testkit.Must(t, db.write(t.Context(), "test", func(w *writer) error {
			w.scan = scan
			for _, url := range []secret.Text{"file:///new", "file:///copy", "file:///store/i1."} {
				if used, _, err := w.findUsers("", image.Location{URL: url}); !used {
					t.Errorf("%s is unused: %v", url.Reveal(), err)
				}
			}
			return nil
		}))
	})
}
