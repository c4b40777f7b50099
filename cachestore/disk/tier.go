package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/cachestore/evict"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
)

// Tier is the disk tier of the cache. Any goroutine may call its methods.
type Tier struct {
	config    Config
	dir       string
	log       *slog.Logger
	lock      io.Closer   // nil until the disk has worked
	loaded    atomic.Bool // the index has the chunks of the directory
	closed    atomic.Bool
	tempCount atomic.Int64
	shards    [shardCount]shard

	gate      *gate.Gate
	current   atomic.Pointer[guardedFS] // see fs
	abandoned atomic.Int64
	health    health
	leftovers leftovers
	stuck     stuckObjects

	policyMu sync.Mutex
	policy   *evict.Weighted[chunkID] // all chunks; it holds the retained ones
	retained retainedChunks

	admitted    atomic.Pointer[newcomer] // the last one above the low mark; Prune makes space for its object
	savedAt     time.Time                // see saveUsesIfDue
	savedEvents int64

	usage         diskUsage
	pruneRequests chan struct{} // has an element while Prune is due
	counters      counters
}

type counters struct {
	evicted, corrupt, writeErrors, chunks, changes, touches atomic.Int64
}

// Open locks the cache directory, and builds the index of its chunks. It removes temporary
// files and old generations of chunks. With a sick disk, the tier stays empty until Check finds that
// the disk works. Open fails only if another process has the lock, or if the path names a file.
func Open(ctx context.Context, c Config) (*Tier, error) {
	t := newTier(c.withDefaults())
	t.gate = gate.New(gate.Config{Timeout: callTimeout, Probe: func() { _, _, _ = t.config.FS.FreeSpace(t.dir) }, LongLimit: maxSyncTime})
	g := t.newGuardedFS()
	t.current.Store(g)
	keep := context.AfterFunc(ctx, g.stop)
	err := t.lockDirectory(g)
	if err == nil {
		err = t.load(g)
	}
	switch {
	case !keep():
		return nil, errors.Join(fmt.Errorf("open disk tier %s: %w", t.dir, context.Cause(ctx)), t.unlock())
	case errors.Is(err, vfs.ErrLocked), errors.Is(err, syscall.ENOTDIR):
		return nil, errors.Join(fmt.Errorf("open disk tier: %w", err), t.unlock())
	case err == nil:
		t.updateLimit()
		//mutate:delete TestRetainedChunksSurviveSmallerStart
		t.fitRetained()
	case !g.stopped():
		g.stop()
		t.setFault(cmp.Or(FaultOf(err), Unreadable), err)
	}
	return t, nil
}

func newTier(c Config) *Tier {
	t := &Tier{config: c, dir: c.Path, log: c.Log, savedAt: time.Now(), pruneRequests: make(chan struct{}, 1)}
	t.policy = evict.NewWeighted(func(a, b chunkID) bool { return a.object == b.object })
	t.usage.limits = Limits{Size: c.Size, MinFree: c.MinFree, HighMark: c.HighMark, LowMark: c.LowMark}.withDefaults()
	t.leftovers.objects = map[keyHash]bool{}
	t.health.fileWarnings.Interval = time.Hour
	t.stuck.turn = make(chan struct{}, 1)
	t.stuck.objects = map[*object]*stuckObject{}
	for i := range t.shards {
		t.shards[i].objects = map[keyHash]*object{}
	}
	return t
}

// fs returns the only way to the disk.
func (t *Tier) fs() *guardedFS { return t.current.Load() }

func (t *Tier) lockDirectory(g *guardedFS) (err error) {
	if t.lock != nil {
		return nil
	}
	if err := g.MkdirAll(t.dir); err != nil {
		return err
	}
	t.lock, err = g.Lock(filepath.Join(t.dir, lockFile))
	return err
}

// unlock leaves the lock on a silent disk to the end of the process.
func (t *Tier) unlock() error {
	if t.lock == nil {
		return nil
	}
	if err := t.newGuardedFS().close(t.lock); t.fault() == Healthy {
		return err
	}
	return nil
}

// FreeSpace returns the free bytes and the size of the file system.
func (t *Tier) FreeSpace() (free, total int64, err error) { return t.fs().FreeSpace(t.dir) }

// Stats are the gauges of the tier, and its counters since Open.
type Stats struct {
	Bytes, Reserved, Limit int64 // bytes in use, reserved, and allowed now
	Evicted                int64 // bytes
	Chunks                 int64
	Corrupt                int64 // corrupt chunks that were removed
	WriteErrors            int64
	Degraded               bool  // the disk fails, and nothing is written
	Fault                  Fault // the reason for Degraded
	Abandoned              int64 // calls that the disk has not answered, and for which nobody waits
	FoundUnclean           bool  // the last stop was not clean
}

// Stats returns the current gauges and counters.
func (t *Tier) Stats() Stats {
	fault := t.fault()
	t.usage.mu.Lock()
	defer t.usage.mu.Unlock()
	return Stats{
		Bytes: t.usage.bytes, Reserved: t.usage.reserved, Limit: t.usage.limit,
		Evicted: t.counters.evicted.Load(), Chunks: t.counters.chunks.Load(),
		Corrupt: t.counters.corrupt.Load(), WriteErrors: t.counters.writeErrors.Load(),
		Degraded: fault != Healthy, Fault: fault, Abandoned: t.abandoned.Load(), FoundUnclean: t.usage.unclean,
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
	defer context.AfterFunc(ctx, t.fs().stop)()
	t.stuck.turn <- struct{}{} // waits for examineChunk, and allows no further one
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
	return errors.Join(err, t.unlock())
}

// markClean makes all chunks durable before it writes the marker.
func (t *Tier) markClean() error {
	// A sync may take long, so a probe first shows whether the disk answers.
	if err := t.probe(t.fs(), smallProbe, false); err != nil {
		return err
	}
	//mutate:delete TestUsesSurviveRestart
	t.saveUses()
	//mutate:delete TestCleanStopSurvivesPowerLoss
	if err := t.fs().SyncFS(t.dir); err != nil {
		return err
	}
	f, err := t.fs().Create(filepath.Join(t.dir, cleanMarkerFile))
	if err != nil {
		return err
	}
	if err := vfs.WriteAndClose(f, true, []byte(magic)); err != nil {
		return err
	}
	return t.fs().SyncDir(t.dir)
}
