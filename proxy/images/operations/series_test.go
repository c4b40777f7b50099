package operations

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// seriesBench counts the scans of the locations.
type seriesBench struct {
	*bench
	db     *sqltest.Parts
	scans  atomic.Int64
	images []image.Image
	stop   func() // ends RunDeletionSeries
}

// newSeriesBench has some images with data. The rows of a further, deleted image fill the table.
func newSeriesBench(t *testing.T, images, rows int, change func(*settings)) *seriesBench {
	b, path := &seriesBench{}, filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	b.db = sqltest.Open(t, sqlstore.Config{URL: "sqlite:" + path, Observe: func(op string, _ time.Duration) {
		if op == "scan locations" {
			b.scans.Add(1)
		}
	}})
	b.bench = newBench(t, func(s *settings) {
		s.Registry.(*faulty).Registry = b.db.DB.Registry
		if change != nil {
			change(s)
		}
	})
	for range images {
		m, err := b.upload(b.queued(nil), strings.NewReader("data"), -1)
		testkit.Must(t, err)
		b.images = append(b.images, m)
	}
	filler := b.queued(nil)
	testkit.Must(t, b.Deleter.Delete(t.Context(), filler))
	b.exec("WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)"+
		" INSERT INTO image_locations (image_id, value, created_at, deleted, status, meta_data)"+
		" SELECT ?, 'mem://m/old' || i, '2026-01-01 00:00:00', 1, 'deleted', '{}' FROM n", rows, filler.ID)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.Deleter.RunDeletionSeries(ctx, b.db.Keeping) })
	b.stop = func() { cancel(); running.Wait() }
	t.Cleanup(b.stop)
	synctest.Wait()
	return b
}

func (b *seriesBench) exec(query string, args ...any) {
	b.t.Helper()
	_, err := b.db.Pool.ExecContext(b.t.Context(), query, args...)
	testkit.Must(b.t, err)
}

func (b *seriesBench) deleteAll(images []image.Image) {
	b.t.Helper()
	for _, m := range images {
		testkit.Must(b.t, b.Deleter.Delete(b.t.Context(), m))
	}
}

func TestSeriesOfDeletionsSharesOneScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSeriesBench(t, 4*loneDeletions, manyLocations, nil)
		b.deleteAll(b.images)
		time.Sleep(2 * seriesWait)
		if n := b.scans.Load(); n != loneDeletions+1 || b.store.Len() != 0 {
			t.Errorf("%d scans, %d objects are left", n, b.store.Len())
		}
	})
}

// The second batch must not trust the scan of the first one.
func TestSeriesKeepsObjectThatAnotherImageUses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batch = maxSmallBatch + 1
		b := newSeriesBench(t, 1+loneDeletions+2*batch, manyLocations, nil)
		user, shared := b.images[0], b.images[1]
		b.deleteAll(b.images[1+batch:])
		time.Sleep(2 * seriesWait)
		b.deleteAll(b.images[1 : 1+batch])
		if b.store.Len() != 1+batch {
			t.Fatalf("%d objects before the second batch", b.store.Len())
		}
		b.exec("UPDATE image_locations SET value = ? WHERE image_id = ?", shared.Locations[0].URL.Reveal(), user.ID)
		time.Sleep(2 * seriesWait)
		_, err := b.store.Stat(t.Context(), backends.NewLocator(shared.Locations[0].URL.Reveal()))
		if err != nil || b.store.Len() != 2 {
			t.Errorf("%d objects, the shared one: %v", b.store.Len(), err)
		}
	})
}

// fullScanWitness counts the decisions that need a scan with all URLs.
type fullScanWitness struct {
	registry.Registry
	decisions atomic.Int64
}

func (w *fullScanWitness) ReapUpload(ctx context.Context, token string) (registry.Disposal, error) {
	if !registry.DeletionsBefore(ctx).IsZero() {
		w.decisions.Add(1)
	}
	return w.Registry.ReapUpload(ctx, token)
}

func TestSlowSeriesSearchesOnlyForItsOwnObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		witness := &fullScanWitness{}
		b := newSeriesBench(t, loneDeletions+1, manyLocations, func(s *settings) {
			witness.Registry, s.Registry = s.Registry, witness
		})
		b.deleteAll(b.images)
		time.Sleep(2 * seriesWait)
		if n := witness.decisions.Load(); n != 0 || b.store.Len() != 0 {
			t.Errorf("%d decisions after a full scan, %d objects are left", n, b.store.Len())
		}
	})
}

// hangingDeletes never answers a deletion once hangs is set.
type hangingDeletes struct {
	*mem.Store
	hangs *atomic.Bool
}

func (s hangingDeletes) Delete(ctx context.Context, at backends.Locator) error {
	if s.hangs.Load() {
		<-ctx.Done()
		return ctx.Err()
	}
	return s.Store.Delete(ctx, at)
}

func TestStoppingNodeFinishesItsSeriesInLimitedTime(t *testing.T) {
	const waiting = 2 * maxSmallBatch
	for storeHangs, left := range map[bool]int{false: 0, true: waiting} {
		synctest.Test(t, func(t *testing.T) {
			var hangs atomic.Bool
			b := newSeriesBench(t, loneDeletions+waiting, manyLocations, func(s *settings) {
				s.Stores[0].Backend = hangingDeletes{s.Stores[0].Backend.(*mem.Store), &hangs}
			})
			b.deleteAll(b.images)
			hangs.Store(storeHangs)
			began := time.Now()
			if b.stop(); b.store.Len() != left || time.Since(began) > seriesStopTime+time.Second {
				t.Errorf("the store hangs: %t; %d objects after %v", storeHangs, b.store.Len(), time.Since(began))
			}
		})
	}
}

// The reaper runs before the batch is due, as if the node had crashed.
func TestReaperDeletesSeriesOfFailedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSeriesBench(t, loneDeletions+1, manyLocations, nil)
		b.deleteAll(append(b.images, b.foreign([]byte("of a Glance"), nil)))
		if b.store.Len() != 2 {
			t.Fatalf("%d objects wait", b.store.Len())
		}
		reaper := registry.Reaper{
			Uploads: b.reg, Deleter: b.Deleter, Access: b.origin.Resolver.Reach(), Log: b.Deleter.log,
		}
		if _, err := reaper.RunOnce(t.Context()); err != nil || b.store.Len() != 0 {
			t.Errorf("%d objects are left: %v", b.store.Len(), err)
		}
	})
}

// storeWithClones can refuse to delete an object, like Ceph.
type storeWithClones struct{ *mem.Store }

func (s storeWithClones) Caps() backends.Caps {
	c := s.Store.Caps()
	c.InUse = true
	return c
}

func TestDataGoesBeforeTheAnswerInSmallDatabaseAndWithClones(t *testing.T) {
	withClones := func(s *settings) { s.Stores[0].Backend = storeWithClones{s.Stores[0].Backend.(*mem.Store)} }
	for rows, change := range map[int]func(*settings){manyLocations / 2: nil, manyLocations: withClones} {
		t.Run(fmt.Sprint(rows), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newSeriesBench(t, loneDeletions+2, rows, change)
				if b.deleteAll(b.images); b.store.Len() != 0 {
					t.Errorf("%d objects are left", b.store.Len())
				}
			})
		})
	}
}

// slowDeletes needs a second for each deletion.
type slowDeletes struct{ *mem.Store }

func (s slowDeletes) Delete(ctx context.Context, at backends.Locator) error {
	time.Sleep(time.Second)
	return s.Store.Delete(ctx, at)
}

func TestScrubberDeletesEightImagesAtOnceAfterOneScan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newSeriesBench(t, 24, manyLocations, func(s *settings) {
			s.DelayedDelete, s.Stores[0].Backend = true, slowDeletes{s.Stores[0].Backend.(*mem.Store)}
		})
		b.deleteAll(b.images)
		began := time.Now()
		r, err := b.Deleter.Scrub(t.Context(), 0)
		rounds := int(time.Since(began).Seconds())
		if err != nil || r.Done != 24 || b.store.Len() != 0 || rounds != 3 || b.scans.Load() != 1 {
			t.Errorf("%+v, %d objects, %d rounds, %d scans: %v", r, b.store.Len(), rounds, b.scans.Load(), err)
		}
	})
}
