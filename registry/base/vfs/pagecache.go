package vfs

import (
	"errors"
	"io"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// PageCache reads the parts of an open file that the kernel has in memory. Such reads don't wait for a disk.
type PageCache struct {
	fd       int
	local    bool  // the file system reads through the page cache, and asks no server
	noWait   bool  // a read of present pages needs no disk
	from, to int64 // the pages of this range were there or on their way, or the kernel can't tell
	counted  bool  // the kernel has counted the pages
}

// PageCacheOf examines a file of the given size, and may wait for its disk. The result is valid until the file is closed.
func PageCacheOf(f File, size int64) PageCache {
	file, ok := f.OSFile()
	if !ok {
		return PageCache{}
	}
	return PageCacheOfRange(file.Fd(), 0, size)
}

// IsLocal reports whether a file system is known to ask no server.
func IsLocal(st *unix.Statfs_t) bool {
	switch st.Type {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
		unix.TMPFS_MAGIC, unix.OVERLAYFS_SUPER_MAGIC:
		return true
	}
	return false
}

// PageCacheOfRange is PageCacheOf for size bytes from off.
func PageCacheOfRange(fd uintptr, off, size int64) PageCache {
	c := PageCache{fd: int(fd)}
	var st unix.Statfs_t
	if c.local = unix.Fstatfs(c.fd, &st) == nil && IsLocal(&st); !c.local {
		return c
	}
	// A new access time would wait for the journal. Only the owner of the file may set this flag.
	if _, err := unix.FcntlInt(uintptr(c.fd), unix.F_SETFL, unix.O_NOATIME); err != nil {
		return c
	}
	// A read of a missing page may start the read-ahead despite RWF_NOWAIT, and then wait for the queue of the disk.
	isComplete, counted := c.count(off, size)
	c.counted, c.noWait = counted, true
	if !counted || isComplete {
		c.from, c.to = off, off+size
	}
	return c
}

// count reports whether all pages of a range are there or on their way, and whether the kernel can tell that.
func (c PageCache) count(off, size int64) (isComplete, counted bool) {
	var pages unix.Cachestat_t
	err := unix.Cachestat(uint(c.fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(size)}, &pages, 0)
	return int64(pages.Cache)*int64(os.Getpagesize()) >= size, err == nil
}

// WithLoaded returns the PageCache after LoadPages for a range.
func (c PageCache) WithLoaded(from, to int64) PageCache {
	c.from, c.to = from, to
	return c
}

// ReadAt reports whether it has filled p without the disk.
func (c PageCache) ReadAt(p []byte, off int64) bool {
	if !c.noWait || off < c.from || off+int64(len(p)) > c.to {
		return false
	}
	n, err := unix.Preadv2(c.fd, [][]byte{p}, off, unix.RWF_NOWAIT)
	return err == nil && n == len(p)
}

// Has reports whether the page cache is known to have all bytes before end.
func (c PageCache) Has(end int64) bool {
	return c.counted && c.from == 0 && c.ReadAt(make([]byte, 1), end-1)
}

// CanLoad reports whether reads after LoadPages need no disk.
func (c PageCache) CanLoad() bool { return c.local }

// loadPiece is the size of a request of LoadPages. The kernel reads at least so much from the disk at once. sendfile
// would ask for 64 KiB, which leaves a disk with a long latency at a quarter of this rate.
const loadPiece = 512 << 10

// maxLoadPipes keeps these pipes at a quarter of Linux's limit for a user without privileges. Above that limit, each
// new pipe of the user has only 8 KiB, also the one inside sendfile.
const maxLoadPipes = 32

var loadPipes atomic.Int32

// openLoadPipe reports whether it has got a pipe of the size loadPiece. The caller must call release in both cases.
func openLoadPipe() (pipe [2]int, release func(), ok bool) {
	isAllowed := loadPipes.Add(1) <= maxLoadPipes
	//mutate:replace TestPagesAreLoadedWhenAllPipesAreInUse !isAllowed => !isAllowed && false
	if !isAllowed || unix.Pipe2(pipe[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		loadPipes.Add(-1)
		return pipe, func() {}, false
	}
	_, err := unix.FcntlInt(uintptr(pipe[1]), unix.F_SETPIPE_SZ, loadPiece)
	return pipe, func() { unix.Close(pipe[0]); unix.Close(pipe[1]); loadPipes.Add(-1) }, err == nil
}

// LoadPages waits until the page cache has the bytes from off to end. It copies no data.
func LoadPages(f *os.File, off, end int64) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	null, err := unix.Open(os.DevNull, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(null)
	pipe, release, hasPipe := openLoadPipe()
	defer release()
	closed := raw.Control(func(fd uintptr) {
		for off < end && (err == nil || errors.Is(err, unix.EINTR)) {
			from := off
			if hasPipe {
				_, err = unix.Splice(int(fd), &off, pipe[1], nil, int(end-off), 0)
			} else {
				_, err = unix.Sendfile(null, int(fd), &off, int(end-off))
			}
			if err == nil && off == from {
				err = io.ErrUnexpectedEOF
			} else if err == nil && hasPipe {
				_, err = unix.Splice(pipe[0], nil, null, nil, int(off-from), 0)
			}
		}
	})
	return errors.Join(closed, err)
}
