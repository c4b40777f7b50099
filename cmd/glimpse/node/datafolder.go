package node

import (
	"context"
	"strings"
	"time"

	"glimpse/cachestore/disk"
	"glimpse/cmd/glimpse/config/datadir"
)

const stopPatience = 2 * time.Second // for each step of the stop, while the data folder is silent

// dataFolder is the condition of data_dir.
type dataFolder struct {
	*datadir.Health
	starts          *datadir.Starts
	cacheSharesDisk bool
}

// recordStart lets the next start know whether this one has ended with a crash.
func (n *Node) recordStart() {
	starts := datadir.RecordStart(n.config.DataDir)
	n.dataFolder.starts = starts
	n.inBackground(func(context.Context) { starts.MarkServing() })
	n.onClose(func(context.Context) error { starts.End(); return nil })
}

// dataFault adds what a cache in the data folder knows: only its traffic shows the speed of the disk.
func (n *Node) dataFault() disk.Fault {
	fault := n.dataFolder.Fault()
	if shared := n.sharedDiskFault(); fault == disk.Healthy && (shared == disk.Slow || shared == disk.SlowWrites) {
		return shared
	}
	return fault
}

// sharedDiskFault returns the fault of the cache disk if the data folder is on the same disk.
func (n *Node) sharedDiskFault() disk.Fault {
	if !n.dataFolder.cacheSharesDisk {
		return disk.Healthy
	}
	return n.cache.Stats().DiskFault
}

// isDataFolderSick reports whether a copy in the data folder would probably wait or fail. The cache notices that first.
func (n *Node) isDataFolderSick() bool {
	fault, shared := n.dataFolder.Fault(), n.sharedDiskFault()
	return fault == disk.Silent || fault == disk.Unwritable || shared == disk.SlowWrites || !shared.AllowsReads()
}

// stopStep runs a step of the stop. Many parts use the data folder, and some, such as SQLite, can't leave a call that hangs. So
// stopStep leaves the step to the end of the process if the folder is silent. All files survive that, as they survive a crash.
func (n *Node) stopStep(step func() error) error {
	d := n.dataFolder.Health
	if d == nil { // the start has failed in its first step
		return step()
	}
	done := make(chan error, 1)
	go func() { done <- step() }()
	for {
		select {
		case err := <-done:
			if err != nil && d.Fault() != disk.Healthy {
				n.log.Warn("a part has not stopped cleanly while data_dir fails", "error", err)
				return nil
			}
			return err
		case <-time.After(stopPatience):
		}
		//mutate:false cmd/tests/systest/faults.TestNodeServesAndStopsWithSilentDataFolder
		if d.Fault() == disk.Silent {
			n.log.Warn("data_dir does not answer: the stop continues without a part that waits for it")
			return nil
		}
		d.ProbeSoon()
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
		n.dataFolder.cacheSharesDisk = strings.HasPrefix(c.Cache.Disk.Path, c.DataDir+"/")
		return
	}
	n.dataFolder.cacheSharesDisk = onSameFileSystem(c.DataDir, c.Cache.Disk.Path)
}
