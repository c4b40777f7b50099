package file

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"time"

	"glimpse/registry/base/vfs"

	"golang.org/x/sys/unix"
)

// newProbe returns a function that waits for any answer of the folder's server. An error is an answer too.
//
// The kernel's caches answer neither statfs nor the search for a new name. Each of them can hang alone:
// statfs waits for all disk servers of a distributed file system, and a search waits for a long unlink.
func (d *dir) newProbe() func() {
	var statfs, search blockingCall
	return func() {
		statfs.start(func() {
			var st unix.Statfs_t
			d.isRemote.Store(unix.Statfs(d.path, &st) == nil && !vfs.IsLocal(&st))
		})
		select {
		case <-statfs.returned:
			return
		case <-time.After(min(time.Second, d.timeout/4)):
			d.isRemote.Store(true)
		}
		search.start(func() { _, _ = os.Lstat(filepath.Join(d.path, MarkerName+"-"+rand.Text())) })
		select {
		case <-statfs.returned:
		case <-search.returned:
		}
	}
}

// IsLocal reports whether the last probes have found all folders on file systems that ask no server.
func (s *Store) IsLocal() bool {
	return !slices.ContainsFunc(s.all, func(d *dir) bool { return d.isRemote.Load() })
}

// blockingCall keeps at most one thread in the kernel, which decides when the call ends.
type blockingCall struct{ returned chan struct{} }

// start does nothing while the previous call runs.
func (c *blockingCall) start(call func()) {
	if c.returned != nil {
		select {
		case <-c.returned:
		default:
			return
		}
	}
	returned := make(chan struct{})
	c.returned = returned
	go func() {
		defer close(returned)
		call()
	}()
}
