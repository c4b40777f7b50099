package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"glimpse/cachestore/vfs"
	"glimpse/cachestore/vfs/gate"
)

// callTimeout ends the wait for a single call while the disk answers the other calls.
const callTimeout = 12 * time.Second

// maxSyncTime ends the wait for a sync while the disk answers other calls.
const maxSyncTime = 40 * time.Second

// errOutOfUse is the result of all calls to a disk that is silent, slow or unreadable. It says nothing about a chunk.
var errOutOfUse = fmt.Errorf("%w: the cache disk is out of use", ErrMiss)

// guardedFS is a file system whose calls all end. It serves one period of use: after stop, waiting and later calls return
// errOutOfUse at once.
type guardedFS struct {
	inner     vfs.FS
	gate      *gate.Gate
	abandoned *atomic.Int64 // calls that still run without a caller
	meter     meter
	ctx       context.Context
	stop      context.CancelFunc
}

func (g *guardedFS) stopped() bool { return g.ctx.Err() != nil }

// run makes a call through a lane of the gate. undo runs after an abandoned call that has succeeded, and may be nil.
func (g *guardedFS) run(lane func(context.Context, func() error, func()) error, call func() error, undo func()) error {
	var result error
	err := lane(g.ctx, func() error {
		result = call()
		return nil
	}, func() {
		defer g.abandoned.Add(-1)
		if undo != nil && result == nil {
			undo()
		}
	})
	if err == nil {
		return result
	}
	if errors.Is(err, gate.ErrSilent) {
		defer g.meter.onLag(callTimeout)
	}
	if errors.Is(err, gate.ErrAbandoned) {
		g.abandoned.Add(1)
		return fmt.Errorf("%w (%w)", errOutOfUse, ErrAbandoned)
	}
	return errOutOfUse
}

// measure is run for a call that the meter watches. seek is the longest time that the call may need in addition to worth.
func (g *guardedFS) measure(kind callKind, worth, seek time.Duration, call func() error, undo func()) error {
	return g.run(g.gate.Do, func() error {
		began := time.Now()
		g.meter.begin(kind)
		err := call()
		took := time.Since(began)
		g.meter.end(kind, took, worth+min(seek, took))
		return err
	}, undo)
}

func (g *guardedFS) do(call func() error) error {
	return g.measure(nameCall, nameCallTime, 0, call, nil)
}

// sync makes a call that can take long on a healthy disk.
func (g *guardedFS) sync(call func() error) error { return g.run(g.gate.DoLong, call, nil) }

// close closes a file now, or else when the disk answers again.
func (g *guardedFS) close(c io.Closer) error {
	err := g.do(c.Close)
	if errors.Is(err, errOutOfUse) && !errors.Is(err, ErrAbandoned) {
		g.gate.Go(func() { _ = c.Close() })
	}
	return err
}

func openGuarded[T io.Closer](g *guardedFS, open func(string) (T, error), name string) (T, error) {
	var opened, none T
	err := g.measure(nameCall, nameCallTime, 0, func() (err error) {
		opened, err = open(name)
		return err
	}, func() { _ = opened.Close() })
	if err != nil {
		return none, err
	}
	return opened, nil
}

func (g *guardedFS) Open(name string) (vfs.File, error) { return g.openForReading(name) }

func (g *guardedFS) openForReading(name string) (*readFile, error) {
	return openGuarded(g, func(name string) (*readFile, error) {
		f, err := g.inner.Open(name)
		if err != nil {
			return nil, err
		}
		size, err := f.Size()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return &readFile{File: f, fs: g, size: size, pages: vfs.PageCacheOf(f, size), next: -1}, nil
	}, name)
}

func (g *guardedFS) Create(name string) (vfs.File, error) {
	f, err := openGuarded(g, g.inner.Create, name)
	return writtenFile{f, g}, err
}

func (g *guardedFS) OpenForAppend(name string) (vfs.File, error) {
	f, err := openGuarded(g, g.inner.OpenForAppend, name)
	return writtenFile{f, g}, err
}

func (g *guardedFS) Lock(name string) (io.Closer, error) { return openGuarded(g, g.inner.Lock, name) }

func (g *guardedFS) Rename(from, to string) error {
	return g.do(func() error { return g.inner.Rename(from, to) })
}

func (g *guardedFS) Remove(name string) error {
	return g.do(func() error { return g.inner.Remove(name) })
}

func (g *guardedFS) MkdirAll(name string) error {
	return g.do(func() error { return g.inner.MkdirAll(name) })
}

func (g *guardedFS) SyncDir(name string) error {
	return g.sync(func() error { return g.inner.SyncDir(name) })
}

func (g *guardedFS) SyncFS(name string) error {
	return g.sync(func() error { return g.inner.SyncFS(name) })
}

func (g *guardedFS) ReadDir(name string) ([]string, error) {
	var names []string
	err := g.run(g.gate.Do, func() (err error) {
		began := time.Now()
		g.meter.begin(nameCall)
		names, err = g.inner.ReadDir(name)
		g.meter.end(nameCall, time.Since(began), nameCallTime+listTime*time.Duration(len(names)))
		return err
	}, nil)
	if err != nil {
		return nil, err
	}
	return names, nil
}

func (g *guardedFS) FreeSpace(name string) (int64, int64, error) {
	var free, total int64
	err := g.do(func() (err error) {
		free, total, err = g.inner.FreeSpace(name)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	return free, total, nil
}
