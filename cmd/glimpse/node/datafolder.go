package node

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/cachestore/vfs"
	"glimpse/cachestore/vfs/gate"
	"glimpse/registry/pause"
)

const (
	probeFile      = ".probe"
	probeBytes     = 64 << 10         // the shortest write that bypasses the page cache
	maxDataSilence = 10 * time.Second // of a healthy data folder
	stopPatience   = 2 * time.Second  // for each step of the stop, while the data folder is silent
)

// dataFolder knows whether data_dir works.
type dataFolder struct {
	path   string
	gate   *gate.Gate
	failed atomic.Pointer[error] // the result of the last probe
}

func newDataFolder(path string) *dataFolder {
	d := &dataFolder{path: path}
	d.failed.Store(new(error))
	d.gate = gate.New(gate.Config{Calls: 1, Timeout: maxDataSilence, Probe: func() { _ = d.probe() }})
	return d
}

// probe writes and removes a file. Two probes may run at once.
func (d *dataFolder) probe() error {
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

// fault does no I/O.
func (d *dataFolder) fault() disk.Fault {
	if d.gate.Silence() >= maxDataSilence {
		return disk.Silent
	}
	return disk.FaultOf(*d.failed.Load())
}

// dataFault adds what a cache in the data folder knows: only its traffic shows the speed of the disk.
func (n *Node) dataFault() disk.Fault {
	fault := n.dataFolder.fault()
	if fault == disk.Healthy && n.cacheSharesDisk && n.cache.Stats().DiskFault == disk.Slow {
		return disk.Slow
	}
	return fault
}

// isDataFolderSick reports whether a read from the data folder would probably wait or fail. The cache notices a silence first.
func (n *Node) isDataFolderSick() bool {
	fault := n.dataFolder.fault()
	return fault == disk.Silent || fault == disk.Unwritable || n.cacheSharesDisk && !n.cache.Stats().DiskFault.AllowsReads()
}

// watchDataFolder probes the data folder until ctx ends, and logs each change.
func (n *Node) watchDataFolder(ctx context.Context) {
	d, logged := n.dataFolder, disk.Healthy
	for pause.For(ctx, disk.CheckInterval) == nil {
		err := d.gate.Do(context.WithoutCancel(ctx), d.probe, nil) // a stop leaves no file behind
		fault := d.fault()
		switch fault {
		case logged:
		case disk.Healthy:
			n.log.InfoContext(ctx, "data_dir works again")
		default:
			n.log.ErrorContext(ctx, "data_dir fails: check its disk", "path", d.path, "fault", fault, "error", err)
		}
		logged = fault
	}
}

// stopStep runs a step of the stop. Many parts use the data folder, and some, such as SQLite, can't leave a call that hangs. So
// stopStep leaves the step to the end of the process if the folder is silent. All files survive that, as they survive a crash.
func (n *Node) stopStep(step func() error) error {
	d := n.dataFolder
	if d == nil { // a command, which serves nobody
		return step()
	}
	done := make(chan error, 1)
	go func() { done <- step() }()
	for {
		select {
		case err := <-done:
			if err != nil && d.fault() != disk.Healthy {
				n.log.Warn("a part has not stopped cleanly while data_dir fails", "error", err)
				return nil
			}
			return err
		case <-time.After(stopPatience):
		}
		//mutate:false cmd/tests/systest.TestNodeServesAndStopsWithSilentDataFolder
		if d.fault() == disk.Silent {
			n.log.Warn("data_dir does not answer: the stop continues without a part that waits for it")
			return nil
		}
		d.gate.Probe()
	}
}

// awaitStop is stopStep for a step without a result.
func (n *Node) awaitStop(wait func()) {
	_ = n.stopStep(func() error {
		wait()
		return nil
	})
}

// drainRequests gives the requests their whole grace, and then waits for none that the data folder blocks.
func (n *Node) drainRequests(grace context.Context) error {
	done := make(chan error, 1)
	go func() { done <- n.proxy.Drain(grace) }()
	select {
	case err := <-done:
		return err
	case <-grace.Done():
		return n.stopStep(func() error { return <-done })
	}
}

// compareDisks notes whether the cache is in the file system of the data folder. A sick cache disk gets no call: its path decides.
func (n *Node) compareDisks() {
	c := n.config
	if n.cache.Stats().DiskFailing || c.Cache.Disk.Size == 0 {
		n.cacheSharesDisk = strings.HasPrefix(c.Cache.Disk.Path, c.DataDir+"/")
		return
	}
	n.cacheSharesDisk = onSameFileSystem(c.DataDir, c.Cache.Disk.Path)
}
