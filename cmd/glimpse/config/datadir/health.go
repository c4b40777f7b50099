package datadir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/vfs"
	"glimpse/registry/base/vfs/gate"
)

const (
	probeFile      = ".probe"
	probeBytes     = 64 << 10         // the shortest write that bypasses the page cache
	maxDataSilence = 10 * time.Second // of a healthy data folder
)

// Health knows whether data_dir works.
type Health struct {
	path   string
	gate   *gate.Gate
	failed atomic.Pointer[error] // the result of the last probe
}

// NewHealth does no I/O. The folder counts as healthy until a probe fails.
func NewHealth(path string) *Health {
	d := &Health{path: path}
	d.failed.Store(new(error))
	d.gate = gate.New(gate.Config{Calls: 1, Timeout: maxDataSilence, Probe: func() { _ = d.probe() }})
	return d
}

// probe writes and removes a file. Two probes may run at once.
func (d *Health) probe() error {
	name := filepath.Join(d.path, probeFile)
	f, err := vfs.OS{}.Create(name)
	if err == nil {
		_, err = f.Write(make([]byte, probeBytes))
		err = errors.Join(err, f.Close())
		if removal := os.Remove(name); !errors.Is(removal, fs.ErrNotExist) {
			err = errors.Join(err, removal)
		}
	}
	d.failed.Store(&err)
	return err
}

// Fault does no I/O.
func (d *Health) Fault() disk.Fault {
	if d.gate.Silence() >= maxDataSilence {
		return disk.Silent
	}
	return disk.FaultOf(*d.failed.Load())
}

// Watch probes the data folder until ctx ends, and logs each change.
func (d *Health) Watch(ctx context.Context, log *slog.Logger) {
	logged := disk.Healthy
	for pause.For(ctx, disk.CheckInterval) == nil {
		err := d.gate.Do(context.WithoutCancel(ctx), d.probe, nil) // a stop leaves no file behind
		fault := d.Fault()
		switch fault {
		case logged:
		case disk.Healthy:
			log.InfoContext(ctx, "data_dir works again")
		default:
			log.ErrorContext(ctx, "data_dir fails: check its disk", "path", d.path, "fault", fault, "error", err)
		}
		logged = fault
	}
}

// ProbeSoon starts a probe and does not wait, so that Fault stays current after the end of Watch.
func (d *Health) ProbeSoon() { d.gate.Probe() }
