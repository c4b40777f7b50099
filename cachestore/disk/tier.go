package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"

	"glimpse/cachestore/evict"
	"glimpse/cachestore/vfs"
)

// Tier is the disk tier of the cache. Any goroutine may call its methods.
type Tier struct {
	config    Config
	fs        vfs.FS
	dir       string
	log       *slog.Logger
	lock      io.Closer
	closed    atomic.Bool
	tempCount atomic.Int64
	shards    [shardCount]shard

	policyMu sync.Mutex
	policy   *evict.S3FIFO[chunkID] // all chunks; it holds the retained ones
	retained retainedChunks

	usage         diskUsage
	pruneRequests chan struct{} // has an element while Prune is due
	counters      counters
}

type counters struct {
	evicted, corrupt, writeErrors, chunks, changes atomic.Int64
}

// Open locks the cache directory, and builds the index of its chunks. It removes temporary
// files and old generations of chunks.
func Open(ctx context.Context, c Config) (*Tier, error) {
	c = c.withDefaults()
	t := &Tier{config: c, fs: c.FS, dir: c.Path, log: c.Log, policy: evict.NewS3FIFO[chunkID](0), pruneRequests: make(chan struct{}, 1)}
	t.usage.limits = Limits{Size: c.Size, MinFree: c.MinFree, HighMark: c.HighMark, LowMark: c.LowMark}.withDefaults()
	for i := range t.shards {
		t.shards[i].objects = map[keyHash]*object{}
	}
	if err := t.fs.MkdirAll(t.dir); err != nil {
		return nil, fmt.Errorf("open disk tier: %w", err)
	}
	lock, err := t.fs.Lock(filepath.Join(t.dir, lockFile))
	if err != nil {
		return nil, fmt.Errorf("open disk tier: %w", err)
	}
	t.lock = lock
	if err := t.recover(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("open disk tier %s: %w", t.dir, err), lock.Close())
	}
	t.updateLimit()
	return t, nil
}

// Stats are the gauges of the tier, and its counters since Open.
type Stats struct {
	Bytes, Reserved, Limit int64 // bytes in use, reserved, and allowed now
	Evicted                int64 // bytes
	Chunks                 int64
	Corrupt                int64 // corrupt chunks that were removed
	WriteErrors            int64
	Degraded               bool // the disk fails, and nothing is written
	FoundUnclean           bool // the last stop was not clean
}

// Stats returns the current gauges and counters.
func (t *Tier) Stats() Stats {
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	return Stats{
		Bytes: t.usage.bytes, Reserved: t.usage.reserved, Limit: t.usage.limit,
		Evicted: t.counters.evicted.Load(), Chunks: t.counters.chunks.Load(),
		Corrupt: t.counters.corrupt.Load(), WriteErrors: t.counters.writeErrors.Load(),
		Degraded: t.usage.degraded, FoundUnclean: t.usage.unclean,
	}
}

func (t *Tier) tempName() string { return tempPrefix + strconv.FormatInt(t.tempCount.Add(1), 16) }

// Close syncs the file system, marks the directory clean and unlocks it. All writes must have
// ended. If ctx has ended or the disk fails, the directory is not marked clean: after the
// next Open, each chunk is verified at its first use. A failing disk is no error of Close,
// because the failure is logged.
func (t *Tier) Close(ctx context.Context) error {
	if t.closed.Swap(true) {
		return nil
	}
	var err error
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case t.Stats().Degraded:
		t.log.Warn("the cache disk fails: its chunks will be verified after the next start", "path", t.dir)
	default:
		if err := t.markClean(); err != nil { // for example because the disk is full
			t.log.Warn("the cache could not be marked as complete: its chunks will be verified after the next start", "path", t.dir, "error", err)
		}
	}
	if err != nil {
		err = fmt.Errorf("disk tier not marked clean: %w", err)
	}
	return errors.Join(err, t.lock.Close())
}

// markClean makes all chunks durable before it writes the marker.
func (t *Tier) markClean() error {
	//mutate:delete TestCleanStopSurvivesPowerLoss
	if err := t.fs.SyncFS(t.dir); err != nil {
		return err
	}
	f, err := t.fs.Create(filepath.Join(t.dir, cleanMarkerFile))
	if err != nil {
		return err
	}
	if err := writeAndClose(f, true, []byte(magic)); err != nil {
		return err
	}
	return t.fs.SyncDir(t.dir)
}
