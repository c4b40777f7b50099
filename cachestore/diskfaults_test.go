package cachestore

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/registry/base/vfs/faultfs"
	"glimpse/registry/base/vfs/memfs"
)

// faultCounter counts the log lines that report a problem of the cache disk.
type faultCounter struct{ slog.Handler }

var faultLines atomic.Int64

func (l faultCounter) Handle(_ context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo && strings.Contains(r.Message, "cache disk") && !strings.Contains(r.Message, "again") {
		faultLines.Add(1)
	}
	return nil
}

func (l faultCounter) Enabled(context.Context, slog.Level) bool { return true }

// During each kind of fault all readers get correct data, and share their fetches. The store
// logs the failure once, and recovers without help.
func TestDiskFaultsDoNotAffectReaders(t *testing.T) {
	fails := func(err error, ops ...faultfs.Op) faultfs.Rule {
		return func(op faultfs.Op, _ string) error {
			if slices.Contains(ops, op) {
				return err
			}
			return nil
		}
	}
	for name, c := range map[string]struct {
		rule  faultfs.Rule
		lines int64 // log lines about the failure
	}{
		"full":       {fails(syscall.ENOSPC, faultfs.Write), 1},
		"writes":     {fails(syscall.EIO, faultfs.Write), 1},
		"reads":      {fails(syscall.EIO, faultfs.Read), 0}, // each unreadable chunk is fetched again, and the disk stays in use
		"read-only":  {fails(syscall.EROFS, faultfs.Create, faultfs.Append, faultfs.Rename, faultfs.Remove, faultfs.Mkdir), 1},
		"everything": {func(faultfs.Op, string) error { return syscall.EIO }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				fs := faultfs.New(memfs.New(0))
				faultLines.Store(0)
				cfg := testConfig(16)
				cfg.Disk = disk.Config{Path: "/cache", Size: 64 << 20, FS: fs}
				cfg.Log = slog.New(faultCounter{slog.DiscardHandler})
				s := openStoreOnDisk(t, cfg)
				read := func(key chunk.Key, data []byte) int64 {
					t.Helper()
					o := &origin{data: data}
					l := s.NewLevel("client", s.NewLevel("home", o))
					obj := testObject(data)
					obj.Key = key
					var wg sync.WaitGroup
					for range 8 {
						wg.Go(func() { expectRange(t, l, obj, 0, -1, data) })
					}
					wg.Wait()
					n, _ := o.stats()
					return n
				}
				before := randomImage(40 * 64 * kib)
				read("p:before", before)
				testkit.WaitUntil(t, "all chunks are on disk", nothingDirty(s))

				fs.SetRule(c.rule)
				small := randomImage(5 * 64 * kib)
				// The readers share fetches, so the origin sends much less than eight copies. It may
				// send more than one, because a chunk can be evicted before the last reader needs it.
				if n := read("p:during", small); n > 2*int64(len(small)) {
					t.Errorf("the origin sent %d bytes, want %d", n, len(small))
				}
				read("p:before", before)
				time.Sleep(3 * time.Second)
				read("p:more", randomImage(30*64*kib))
				testkit.WaitUntil(t, "nothing waits for the disk", nothingDirty(s))
				if n := faultLines.Load(); n < c.lines || n > max(1, c.lines) {
					t.Errorf("%d log lines about the failure, want %d", n, c.lines)
				}
				t.Logf("%d calls failed", fs.FailedCalls())
				if fs.FailedCalls() == 0 {
					t.Error("no call failed, so the test has tested nothing")
				}

				fs.SetRule(nil)
				time.Sleep(30 * time.Second)
				after := randomImage(33 * 64 * kib)
				read("p:wake", randomImage(64*kib)) // probes the disk
				testkit.WaitUntil(t, "the chunk is written", nothingDirty(s))
				time.Sleep(10 * time.Second)
				read("p:after", after)
				testkit.WaitUntil(t, "all chunks are on disk again", nothingDirty(s))
				if n := read("p:after", after); n != 0 {
					t.Errorf("the origin sent %d bytes that the disk should have", n)
				}
			})
		})
	}
}
