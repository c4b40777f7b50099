package caching

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/renameio/v2"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
)

// saveInterval is the time between two writes of the statistics to disk.
const saveInterval = time.Minute

// readCounter counts the reads of an object by clients of this node.
type readCounter struct {
	imageID    string
	cachedAt   time.Time
	hits, last atomic.Int64 // last is the time of the last read in microseconds
}

func newReadCounter(imageID string, cachedAt, last time.Time, hits int64) *readCounter {
	r := &readCounter{imageID: imageID, cachedAt: cachedAt}
	r.hits.Store(hits)
	r.last.Store(last.UnixMicro())
	return r
}

// CountRead counts a read of a cached object. It never waits.
func (s *Service) CountRead(key chunk.Key) {
	if c, ok := s.reads.Load(key); ok {
		c := c.(*readCounter)
		c.hits.Add(1)
		c.last.Store(time.Now().UnixMicro())
		s.listDue.Store(true)
		s.statisticsDue.Store(true)
	}
}

// counterOf returns the counter of an object. It is new if the object has just been cached.
func (s *Service) counterOf(o chunk.Object) *readCounter {
	if c, ok := s.reads.Load(o.Key); ok {
		return c.(*readCounter)
	}
	now := time.Now().Truncate(time.Microsecond)
	c, _ := s.reads.LoadOrStore(o.Key, newReadCounter(o.ImageID(), now, now, 0))
	s.statisticsDue.Store(true)
	return c.(*readCounter)
}

// forgetReads removes the counters of objects that are no longer cached.
func (s *Service) forgetReads(cached []registry.CachedObject) {
	s.reads.Range(func(key, _ any) bool {
		if _, ok := slices.BinarySearchFunc(cached, string(key.(chunk.Key)), func(o registry.CachedObject, key string) int { return strings.Compare(o.Key, key) }); !ok {
			s.reads.Delete(key)
			s.statisticsDue.Store(true)
		}
		return true
	})
}

// savedObject keeps the reads of a cached object when the node restarts.
type savedObject struct {
	Key      string    `json:"key"`
	ImageID  string    `json:"image"`
	Hits     int64     `json:"hits"`
	LastRead time.Time `json:"last_read"`
	CachedAt time.Time `json:"cached_at"`
}

// loadStatistics continues to count where the previous process has stopped.
func (s *Service) loadStatistics() error {
	if s.cfg.StatisticsFile == "" {
		return nil
	}
	b, err := os.ReadFile(s.cfg.StatisticsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var all []savedObject
	if err == nil {
		err = json.Unmarshal(b, &all)
	}
	if err != nil {
		return fmt.Errorf("the reads of cached images are counted from 0: %w", err)
	}
	for _, o := range all {
		s.reads.Store(chunk.Key(o.Key), newReadCounter(o.ImageID, o.CachedAt, o.LastRead, o.Hits))
	}
	return nil
}

// saveStatistics writes the statistics to disk if they have changed.
func (s *Service) saveStatistics() error {
	s.statisticsSaved = time.Now()
	if s.cfg.StatisticsFile == "" || !s.statisticsDue.Swap(false) {
		return nil
	}
	all := []savedObject{}
	s.reads.Range(func(key, c any) bool {
		r := c.(*readCounter)
		all = append(all, savedObject{string(key.(chunk.Key)), r.imageID, r.hits.Load(), time.UnixMicro(r.last.Load()), r.cachedAt})
		return true
	})
	slices.SortFunc(all, func(a, b savedObject) int { return cmp.Compare(a.Key, b.Key) })
	b, err := json.Marshal(all)
	if err == nil {
		err = s.folder.Do(context.Background(), func() error { return renameio.WriteFile(s.cfg.StatisticsFile, b, 0o640) }, nil)
	}
	if err != nil {
		s.statisticsDue.Store(true)
		return fmt.Errorf("the reads of cached images are not stored on disk: %w", err)
	}
	return nil
}

// reportAndSave is a run of the service cache-reports. It saves the statistics also while the database does not
// answer, and reports also while the disk is full.
func (s *Service) reportAndSave(ctx context.Context) (registry.Report, error) {
	r, err := s.report(ctx)
	if time.Since(s.statisticsSaved) >= saveInterval {
		err = errors.Join(err, s.saveStatistics())
	}
	return r, err
}
