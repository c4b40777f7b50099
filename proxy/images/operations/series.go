package operations

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/proxy/images/parallel"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/time/rate"
)

// Before data is deleted, a scan of all locations looks for other images that use it. A client that deletes one image
// after the other would cause one scan for each. So in a large database, the requests of such a series only record
// their deletions, and the data of many images goes together after one scan.
const (
	// A series begins after loneDeletions requests. The node permits another lone one after each loneInterval.
	loneDeletions, loneInterval = 10, 10 * time.Second
	// manyLocations is the number of rows from which a scan costs as much as the rest of a deletion.
	manyLocations = 2000
	// seriesWait is the time for which the first deletion of a batch waits for further ones.
	seriesWait = time.Second
	// maxSeriesBatch limits the waiting deletions. Further requests delete their data themselves, which slows the client.
	maxSeriesBatch = 500
	// Up to maxSmallBatch deletions search only for their own objects. They run at once, so they share these searches,
	// and a scan that sends all URLs to the node would cost more.
	maxSmallBatch = 8
	// seriesStopTime limits the time for which the waiting deletions delay the stop of a node.
	seriesStopTime = 10 * time.Second
)

// deletionSeries has the deleted images whose data waits for the next scan.
type deletionSeries struct {
	lone    *rate.Limiter
	waiting chan image.Image
	table   atomic.Pointer[LocationTable] // nil: RunDeletionSeries does not run
}

// LocationTable knows the id of the newest location, which stands for the number of rows.
type LocationTable interface {
	ChangesFromNow(ctx context.Context) (registry.ImageChanges, error)
}

func newDeletionSeries() *deletionSeries {
	return &deletionSeries{
		lone: rate.NewLimiter(rate.Every(loneInterval), loneDeletions), waiting: make(chan image.Image, maxSeriesBatch),
	}
}

// joinSeries returns true if RunDeletionSeries deletes the data of a deleted image.
func (s *Deleter) joinSeries(ctx context.Context, m image.Image) bool {
	table := s.series.table.Load()
	if table == nil || len(m.Locations) == 0 || s.series.lone.Allow() {
		return false
	}
	for _, l := range m.Locations {
		if !s.canDeleteLater(ctx, m, l) {
			return false
		}
	}
	if newest, err := (*table).ChangesFromNow(ctx); err != nil || newest.AfterLocation < manyLocations {
		return false
	}
	select {
	case s.series.waiting <- m:
		return true
	default:
		return false
	}
}

// canDeleteLater excludes data that the reaper would not find after a crash; see adoptData. It also excludes stores
// with clones: the next request may delete the parent of this object, and the store would refuse that.
func (s *Deleter) canDeleteLater(ctx context.Context, m image.Image, l image.Location) bool {
	st := s.stores.Of(l)
	if st != nil && st.Backend.Caps().ReadOnly { // nothing is deleted
		return true
	}
	if !s.stores.IsReplaceable(m, l) || st.Backend.Caps().InUse {
		return false
	}
	near, err := s.canRemove(ctx, l)
	return err == nil && near
}

// RunDeletionSeries deletes the data that the requests of a series leave behind. After the end of ctx, it still deletes
// the waiting data, because no node may run again. The reaper deletes what is left after seriesStopTime or a crash.
// Without this call, each request deletes its own data.
func (s *Deleter) RunDeletionSeries(ctx context.Context, table LocationTable) {
	s.series.table.Store(&table)
	working, release := pause.Outlive(ctx, seriesStopTime)
	defer release()
	for isLast := false; !isLast; {
		var batch []image.Image
		select {
		case m := <-s.series.waiting:
			batch = append(batch, m)
		case <-ctx.Done():
		}
		if isLast = pause.For(ctx, seriesWait) != nil; isLast {
			s.series.table.Store(nil)
		}
		for range len(s.series.waiting) {
			batch = append(batch, <-s.series.waiting)
		}
		s.deleteBatch(working, batch)
	}
}

func (s *Deleter) deleteBatch(ctx context.Context, batch []image.Image) {
	if len(batch) > maxSmallBatch {
		ctx = registry.WithDeletionsBefore(ctx, time.Now())
	}
	_ = parallel.RunJobs(ctx, parallel.Deletions(len(batch)), func(ctx context.Context, i int) error {
		ctx, cancel := context.WithTimeout(ctx, cleanupTime)
		defer cancel()
		s.deleteAllData(ctx, batch[i], batch[i].Locations)
		return nil
	}, func(int, error) error { return nil }) // fails only at the end of ctx
}
