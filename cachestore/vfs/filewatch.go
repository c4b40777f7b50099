package vfs

import (
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// quietTime is the time since its last change after which a file can be watched. The times of files are coarse,
	// so a change soon after another one may leave them equal.
	quietTime = 2 * time.Second
	// maxWatchedFiles also limits the space of evicted chunks that stay open, to 2 GiB.
	maxWatchedFiles = 512
	// A process watches files only with one in 32 of its descriptors beyond the first 4096. Clients need the others.
	unwatchedFiles, filesPerWatched = 4096, 32
)

var watchedFiles atomic.Int64

// fileWatch notices that a program has written to an open file.
type fileWatch struct {
	hasTried bool
	isActive atomic.Bool
	before   unix.Stat_t
}

// begin reports whether each later write to the file will change its times. Only the first call examines the file.
func (w *fileWatch) begin(f *os.File) bool {
	if w.hasTried {
		return w.isActive.Load()
	}
	w.hasTried = true
	var isQuiet bool
	WhileOpen(f, func(fd uintptr) {
		isQuiet = unix.Fstat(int(fd), &w.before) == nil && time.Since(time.Unix(w.before.Ctim.Unix())) > quietTime &&
			!hasWriter(fd)
	})
	var limit unix.Rlimit
	//mutate:replace TestFileThatCouldChangeUnnoticedIsCopied !isQuiet => !isQuiet && false
	if !isQuiet || unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) != nil {
		return false
	}
	w.isActive.Store(true)
	count := watchedFiles.Add(1)
	if count > maxWatchedFiles || unwatchedFiles+uint64(count)*filesPerWatched > limit.Cur {
		w.end()
	}
	return w.isActive.Load()
}

func (w *fileWatch) end() {
	if w.isActive.CompareAndSwap(true, false) {
		watchedFiles.Add(-1)
	}
}

// hasWriter reports whether a program may have the file open for writing. A running write and a memory mapping can
// change pages without a new time. Linux refuses a read lease for such a file.
func hasWriter(fd uintptr) bool {
	_, err := unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_RDLCK)
	if err == nil {
		_, err = unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK)
	}
	return err != nil
}

// isUntouched reports whether nothing of the file has changed. It needs no disk.
func (w *fileWatch) isUntouched(f *os.File) bool {
	now, ok := statOf(f)
	return ok && now.Ctim == w.before.Ctim && now.Size == w.before.Size
}

// hasOnlyNewEntry reports whether a new name, owner or mode, or a deletion, explains the new change time. A write is
// still possible, because a program can set the time of modification back. The call may wait for the disk.
func (w *fileWatch) hasOnlyNewEntry(f *os.File) bool {
	now, ok := statOf(f)
	was := w.before
	if !ok || now.Mtim != was.Mtim || now.Size != was.Size {
		return false
	}
	var named unix.Stat_t
	hasName := unix.Stat(f.Name(), &named) == nil && named.Ino == was.Ino
	return !hasName || now.Nlink != was.Nlink || now.Mode != was.Mode || now.Uid != was.Uid || now.Gid != was.Gid
}

func statOf(f *os.File) (st unix.Stat_t, ok bool) {
	WhileOpen(f, func(fd uintptr) { ok = unix.Fstat(int(fd), &st) == nil })
	return st, ok
}
