// Package auditing reads all cached chunks again within a period. So damage on the cache disk is
// found before a client needs the chunk. Damaged copies are removed, and the chunk is fetched again
// at once. If that fails, the next reader fetches it.
//
// Each chunk has one turn in each period, at a time that its key and index select. So the reads
// are spread evenly, and the only state is the time of the last audit, in a small file. After a
// stop of the node, the missed turns follow.
//
// Chunks are compared with their manifests. While these can't be loaded, a run fails, and the next
// one repeats its turns.
//
// The auditor works in the context of a periodic service, and keeps its limits (package pause).
//
// Reads go through the page cache of the system. So a chunk that clients read often is checked in
// the form that clients get.
//
// RequestFullAudit makes all chunks due at once. If the node stops meanwhile, the audit continues after
// its next start.
//
// If the state is lost, some chunks are audited again, or only in the next period. The same
// happens to an object that gets a new key. An Auditor calls nothing under its lock.
package auditing

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/google/renameio/v2"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs/gate"
)

// Cache is the cache of this node.
type Cache interface {
	// Objects returns the objects that may have cached chunks, in any order. It does no I/O.
	Objects() []chunk.Object
	// IsResident reports whether a chunk is cached. It does no I/O.
	IsResident(o chunk.Object, index int) bool
	// VerifyCopies reads all copies of a chunk and removes the damaged ones. The error says that
	// the manifest can't be loaded now.
	VerifyCopies(ctx context.Context, o chunk.Object, index int) (removed int, err error)
	// Restore fetches a chunk after a damaged copy was removed. It returns false if this node
	// need not keep the chunk.
	Restore(ctx context.Context, o chunk.Object, index int) (restored bool, err error)
}

// Config configures an Auditor.
type Config struct {
	Cache    Cache
	Geometry chunk.Geometry
	Period   time.Duration
	File     string // keeps the time of the last audit
}

// parts is the number of parts of a period. The state is stored after each part.
const parts = 100

// Auditor reads cached chunks again.
type Auditor struct {
	config          Config
	bytes, repaired atomic.Int64
	full            fullAudit
	folder          *gate.Gate // of Config.File
}

// Result counts chunks.
type Result struct {
	Read     int `json:"read"`
	Repaired int `json:"repaired"` // damaged, and fetched again
	Removed  int `json:"removed"`  // damaged, and left to the next reader
}

// New returns an Auditor.
func New(c Config) *Auditor { return &Auditor{config: c, folder: gate.NewSerial()} }

// Bytes returns the size of all chunks that were read.
func (a *Auditor) Bytes() int64 { return a.bytes.Load() }

// Repaired returns the number of all chunks that were damaged and fetched again.
func (a *Auditor) Repaired() int64 { return a.repaired.Load() }

// RunOnce reads the chunks that became due since the last run. If a damaged chunk can't be fetched
// again, RunOnce continues, and returns the error at the end.
func (a *Auditor) RunOnce(ctx context.Context) (r Result, err error) {
	var failed error // the last failure of a repair
	now := time.Now()
	last, err := a.loadLast(now)
	if a.full.begin() {
		defer func() { a.full.end(r, err) }()
		a.full.setTotal(a.countBytes())
		if err == nil {
			last = now.Add(-a.config.Period)
			err = a.saveLast(last)
		}
	}
	for err == nil && last.Before(now) {
		next := last.Add(min(now.Sub(last), max(a.config.Period/parts, 1)))
		if err = a.auditTurns(ctx, last, next, &r, &failed); err == nil {
			last, err = next, a.saveLast(next)
		}
	}
	return r, errors.Join(err, failed)
}

// auditTurns reads the chunks that are due in the interval (from, to].
func (a *Auditor) auditTurns(ctx context.Context, from, to time.Time, r *Result, failed *error) error {
	for _, o := range a.config.Cache.Objects() {
		h := fnv.New64a()
		_, _ = h.Write([]byte(o.Key)) // never fails
		seed := h.Sum64()
		for i := range a.config.Geometry.ChunkCount(o.Size) {
			if !a.hasTurn(seed, i, from, to) || !a.config.Cache.IsResident(o, i) {
				continue
			}
			size := a.config.Geometry.ChunkLen(i, o.Size)
			if err := pause.ForBytes(ctx, size); err != nil {
				return err
			}
			removed, err := a.config.Cache.VerifyCopies(ctx, o, i)
			if removed > 0 {
				if err := a.repair(ctx, o, i, r); err != nil {
					*failed = err
				}
			}
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err != nil {
				return err
			}
			r.Read++
			a.bytes.Add(size)
			a.full.addRead(size)
		}
	}
	return nil
}

// repair fetches a damaged chunk again.
func (a *Auditor) repair(ctx context.Context, o chunk.Object, index int, r *Result) error {
	err := errors.Join(pause.ForRequest(ctx), pause.ForBytes(ctx, a.config.Geometry.ChunkLen(index, o.Size)))
	restored := false
	if err == nil {
		restored, err = a.config.Cache.Restore(ctx, o, index)
	}
	if err != nil || !restored {
		r.Removed++
	} else {
		r.Repaired++
		a.repaired.Add(1)
	}
	if err != nil {
		return fmt.Errorf("a damaged chunk was removed, but could not be fetched again; the next reader fetches it: %w", err)
	}
	return nil
}

// hasTurn reports whether a chunk is due in the interval (from, to].
func (a *Auditor) hasTurn(seed uint64, index int, from, to time.Time) bool {
	period := int64(a.config.Period)
	turn := int64(mix(seed+uint64(index)) % uint64(period))
	return (to.UnixNano()-turn)/period > (from.UnixNano()-turn)/period
}

// mix spreads neighbouring numbers over all values. It is the last step of splitmix64.
func mix(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// loadLast returns the time until which all turns are done. The first audit begins now. Turns
// that were missed for more than a period are done once.
func (a *Auditor) loadLast(now time.Time) (time.Time, error) {
	b, err := a.folder.Get(context.Background(), func() ([]byte, error) { return os.ReadFile(a.config.File) }, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return now, a.saveLast(now)
	}
	if err != nil {
		return now, err
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	last, oldest := time.Unix(0, n), now.Add(-a.config.Period)
	if err != nil || last.Before(oldest) {
		return oldest, nil // also if the file is damaged
	}
	return last, nil
}

func (a *Auditor) saveLast(t time.Time) error {
	write := func() error { return renameio.WriteFile(a.config.File, fmt.Appendln(nil, t.UnixNano()), 0o640) }
	if err := a.folder.Do(context.Background(), write, nil); err != nil {
		return fmt.Errorf("the progress of the audit is not stored: %w", err)
	}
	return nil
}
