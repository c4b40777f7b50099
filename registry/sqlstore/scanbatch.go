package sqlstore

import (
	"context"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// The deletions of users' requests share scans too, but only one that starts after they have asked. So they miss no
// change that a search of their own would find. Such a scan returns only the used locations with the keys of its batch.
const (
	maxBatchKeys = 100
	// maxGathering limits the wait for further deletions. A deletion that comes alone does not wait.
	maxGathering = 2 * time.Second
)

// scanBatch is the set of searches that share one scan.
type scanBatch struct {
	keys []string
	done chan struct{}
	scan *locationScan // nil without an error: the scanning request has ended, and the others ask again
	err  error
}

// scanBatches collects the searches for the next scan.
type scanBatches struct {
	mu   sync.Mutex
	next *scanBatch

	// These fields describe the last scan, and belong to the holder of sharedScans.turn.
	took      time.Duration
	ended     time.Time
	wasShared bool
}

func (s *scanBatches) join(urls []secret.Text) *scanBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || len(s.next.keys) >= maxBatchKeys {
		s.next = &scanBatch{done: make(chan struct{})}
	}
	for _, url := range urls {
		s.next.keys = append(s.next.keys, image.ParseObject(url).Key)
	}
	return s.next
}

// gather closes a batch as soon as no more searches arrive. It waits only among concurrent deletions.
func (s *scanBatches) gather(ctx context.Context, b *scanBatch, asked time.Time) {
	isBusy := asked.Before(s.ended) || s.wasShared && time.Since(s.ended) < maxGathering
	for end, seen := time.Now().Add(maxGathering), 0; ; {
		s.mu.Lock()
		n := len(b.keys)
		isComplete := !isBusy || n == seen || s.next != b || !time.Now().Before(end)
		if isComplete && s.next == b {
			s.next = nil
		}
		s.mu.Unlock()
		if seen = n; isComplete {
			return
		}
		isBusy = pause.For(ctx, min(2*s.took, time.Until(end))) == nil
	}
}

// scanFor precedes a transaction that searches for the users of these objects, and returns its writer.scan. One scan
// runs at a time, and the waiting callers hold no connection.
func (db *Deletions) scanFor(ctx context.Context, urls ...secret.Text) (*locationScan, error) {
	if usesSharedScan(ctx) || len(urls) == 0 {
		return nil, db.prepareScan(ctx)
	}
	for ctx.Err() == nil {
		asked, b := time.Now(), db.scans.batches.join(urls)
		select {
		case <-ctx.Done():
			continue
		case <-b.done:
		case db.scans.turn <- struct{}{}:
			db.scanBatch(ctx, b, asked)
			<-db.scans.turn
		}
		if b.scan != nil || b.err != nil {
			return b.scan, b.err
		}
	}
	return nil, db.pool.Wrap(ctx, "scan locations", ctx.Err())
}

func (db *Deletions) scanBatch(ctx context.Context, b *scanBatch, asked time.Time) {
	select {
	case <-b.done: // another member had its turn first
		return
	default:
		defer close(b.done)
	}
	s := &db.scans.batches
	s.gather(ctx, b, asked)
	began := time.Now()
	used := engine.Conditions{{SQL: usedLocations}, db.mayHaveKey(b.keys...)}.Join()
	//mutate:replace TestBatchFindsLocationsThatChangeAfterItsScan reservedURL => ""
	reserved := engine.Clause{SQL: db.dialect.TextBytes("l.value") + " = ?", Args: []any{reservedURL}}
	scan, err := db.scanLocations(ctx, engine.JoinOr([]engine.Clause{used, reserved}))
	s.took, s.ended, s.wasShared = time.Since(began), time.Now(), len(b.keys) > 1
	if err == nil {
		scan.only, b.scan = b.keys, scan
	} else if ctx.Err() == nil {
		b.err = db.pool.Wrap(ctx, "scan locations", err)
	}
}

// scanForUpload is scanFor for the objects of an upload.
func (db *Deletions) scanForUpload(ctx context.Context, token string) (*locationScan, error) {
	var urls []secret.Text
	if !usesSharedScan(ctx) {
		up, name, err := db.uploads.LoadUpload(ctx, token)
		if err != nil && image.KindOf(err) != image.Gone {
			return nil, err
		}
		urls = slices.DeleteFunc([]secret.Text{up.Locator, name.URL}, func(url secret.Text) bool { return url == "" })
	}
	return db.scanFor(ctx, urls...)
}
