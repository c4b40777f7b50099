package disk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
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

// gateLane is Gate.Do or Gate.DoLong.
type gateLane func(context.Context, func() error, func()) error

// run makes a call through a lane of the gate. undo runs after an abandoned call that has succeeded, and may be nil.
func (g *guardedFS) run(ctx context.Context, lane gateLane, kind callKind, call func() error, undo func()) error {
	var result error
	// A file that hangs for ever must not prevent the recovery from a later fault.
	counts := sync.OnceValue(func() bool { return !errors.Is(context.Cause(ctx), errStuckFile) })
	err := lane(ctx, func() error {
		result = call()
		return nil
	}, func() {
		if counts() {
			defer g.abandoned.Add(-1)
		}
		if undo != nil && result == nil {
			undo()
		}
	})
	if err == nil {
		return result
	}
	if errors.Is(err, gate.ErrSilent) {
		defer g.meter.onLag(kind, true)
	}
	if errors.Is(err, gate.ErrAbandoned) {
		if counts() {
			g.abandoned.Add(1)
		}
		return fmt.Errorf("%w (%w)", errOutOfUse, ErrAbandoned)
	}
	return errOutOfUse
}

// measure is run for a call that the meter watches.
func (g *guardedFS) measure(c *meteredCall, call func() error, undo func()) error {
	ctx, cancel := context.WithCancelCause(g.ctx)
	defer cancel(nil)
	c.abandon = cancel
	return g.run(ctx, g.gate.Do, c.kind, func() error {
		began := time.Now()
		g.meter.begin(c)
		err := call()
		g.meter.end(c, time.Since(began))
		return err
	}, undo)
}

func (g *guardedFS) do(call func() error) error {
	return g.measure(&meteredCall{kind: nameCall, worth: nameCallTime}, call, nil)
}

// sync makes a call that can take long on a healthy disk.
func (g *guardedFS) sync(call func() error) error {
	return g.run(g.ctx, g.gate.DoLong, nameCall, call, nil)
}

// close closes a file now, or else when the disk answers again. Some file systems write the data only in this call.
func (g *guardedFS) close(c io.Closer) error {
	err := g.measure(&meteredCall{kind: writeCall, seek: nameCallTime}, c.Close, nil)
	if errors.Is(err, errOutOfUse) && !errors.Is(err, ErrAbandoned) {
		g.gate.Go(func() { _ = c.Close() })
	}
	return err
}

func (g *guardedFS) openGuarded[T io.Closer](c *chunkFile, open func(string) (T, error), name string) (T, error) {
	var opened, none T
	err := g.measure(&meteredCall{kind: nameCall, worth: nameCallTime, chunk: c}, func() (err error) {
		opened, err = open(name)
		return err
	}, func() { _ = opened.Close() })
	if err != nil {
		return none, err
	}
	return opened, nil
}

func (g *guardedFS) Open(name string) (vfs.File, error) { return g.openForReading(name, nil) }

func (g *guardedFS) openForReading(name string, c *chunkFile) (*readFile, error) {
	return g.openGuarded(c, func(name string) (*readFile, error) {
		f, err := g.inner.Open(name)
		if err != nil {
			return nil, err
		}
		size, err := f.Size()
		if err != nil {
			return nil, errors.Join(err, f.Close())
		}
		return newReadFile(g, f, c, size), nil
	}, name)
}

func (g *guardedFS) Create(name string) (vfs.File, error) {
	f, err := g.openGuarded(nil, g.inner.Create, name)
	return &writtenFile{File: f, fs: g}, err
}

func (g *guardedFS) OpenForAppend(name string) (vfs.File, error) {
	f, err := g.openGuarded(nil, g.inner.OpenForAppend, name)
	return &writtenFile{File: f, fs: g}, err
}

func (g *guardedFS) Lock(name string) (io.Closer, error) {
	return g.openGuarded(nil, g.inner.Lock, name)
}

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
	c := &meteredCall{kind: nameCall}
	err := g.measure(c, func() (err error) {
		names, err = g.inner.ReadDir(name)
		c.worth = nameCallTime + listTime*time.Duration(len(names))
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
