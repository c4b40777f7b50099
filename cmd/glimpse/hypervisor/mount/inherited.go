package mount

import (
	"context"
	"maps"
	"os"
	"path"
	"strings"

	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/registry/base/pause"
)

// noWait is a context that has ended. With it, Disks and Disk use only the data of this host.
var noWait = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// inheritDisks opens all offered disks. The kernel does not tell a new worker which files are open, and a disk without
// users can lose its data.
func (f *fileSystem) inheritDisks() {
	f.mu.Lock()
	entries := maps.Clone(f.dirEntries)
	f.mu.Unlock()
	for node, p := range entries {
		if sha1, ok := p.disk(); ok {
			if disk, err := f.disks.Find(noWait, sha1); err == nil {
				f.inherited.add(node, disk)
			}
		}
	}
}

// releaseInherited closes each disk of inheritDisks when no process has its file open. It returns after the last one,
// or when ctx ends. device is that of the mount.
func (f *fileSystem) releaseInherited(ctx context.Context, device uint64) {
	for nodes := f.inherited.nodes(); len(nodes) > 0; nodes = f.inherited.nodes() {
		open := findOpenDisks(device)
		for _, node := range nodes {
			if !open[node] {
				f.inherited.drop(node)
			}
		}
		if pause.For(ctx, retryDelay) != nil || pause.Until(ctx, f.inheritedClosed) != nil {
			return
		}
	}
}

// findOpenDisks returns the inode numbers of the disks that processes have opened on a device.
func findOpenDisks(device uint64) map[uint64]bool {
	open := map[uint64]bool{}
	processes, _ := os.ReadDir("/proc")
	for _, p := range processes {
		folder := "/proc/" + p.Name() + "/fd/"
		files, _ := os.ReadDir(folder) // the process can have ended
		for _, file := range files {
			to, _ := os.Readlink(folder + file.Name())
			if !hostdisk.IsName(strings.TrimSuffix(path.Base(to), " (deleted)")) {
				continue // the files of other programs can be on file systems that hang
			}
			if on, inode, err := statCached(folder + file.Name()); err == nil && on == device {
				open[inode] = true
			}
		}
	}
	return open
}
