package vfs

import (
	"encoding/binary"
	"errors"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// maxWatchedFiles also limits the space of evicted chunks that stay open, to 2 GiB.
	maxWatchedFiles = 512
	// A process watches files only with one in 32 of its descriptors beyond the first 4096. Clients need the others.
	unwatchedFiles, filesPerWatched = 4096, 32
)

// fileWatch notices that a program may have written to an open file. It needs no disk. The times of the file could not
// do that: a program can set the time of modification back, and a backup or an eviction moves the time of change.
type fileWatch struct {
	hasTried bool
	inode    *watchedInode // nil: the file is not watched
	writes   int           // of the inode, at the beginning
}

// begin reports whether the watch will notice each later write. Only the first call examines the file.
func (w *fileWatch) begin(f *os.File) bool {
	if !w.hasTried {
		w.hasTried = true
		WhileOpen(f, func(fd uintptr) { w.inode = inodes.add(fd) })
		//mutate:replace TestFileThatCouldChangeUnnoticedIsCopied checkNoWriter(f) != nil => false
		if w.inode != nil && checkNoWriter(f) != nil {
			w.end()
		}
		w.writes = inodes.writesOf(w.inode)
	}
	return w.inode != nil
}

// mayHaveChanged looks for a writer first, because the kernel reports a write only after its end, and a write through
// a memory mapping only when the file is closed.
func (w *fileWatch) mayHaveChanged(f *os.File) bool {
	//mutate:false TestWriteToSentFileIsNoticed
	hasWriter := errors.Is(checkNoWriter(f), unix.EAGAIN)
	//mutate:replace TestWriteToSentFileIsNoticed != w.writes => < 0
	return hasWriter || inodes.writesOf(w.inode) != w.writes
}

func (w *fileWatch) end() {
	if w.inode != nil {
		inodes.remove(w.inode)
		w.inode = nil
	}
}

// checkNoWriter returns EAGAIN if a program has the file open for writing, because Linux then refuses a read lease.
// The lease ends at once, so it delays no writer.
func checkNoWriter(f *os.File) error {
	err := os.ErrClosed
	WhileOpen(f, func(fd uintptr) {
		_, err = unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_RDLCK)
		if err == nil {
			_, err = unix.FcntlInt(fd, unix.F_SETLEASE, unix.F_UNLCK)
		}
	})
	return err
}

// inodes is the only inotify instance of the process, because Linux gives a user few of them.
var inodes watchedInodes

// watchedInodes counts writes. Its system calls never wait.
type watchedInodes struct {
	mu     sync.Mutex
	fd     int
	byID   map[int32]*watchedInode // nil until fd is open
	users  int
	events [4096]byte
}

type watchedInode struct {
	id            int32
	users, writes int
}

// add returns nil if a limit is reached, or the kernel refuses.
func (s *watchedInodes) add(file uintptr) *watchedInode {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // the limit 0 allows no file
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users >= maxWatchedFiles || unwatchedFiles+uint64(s.users)*filesPerWatched >= limit.Cur {
		return nil
	}
	if s.byID == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return nil
		}
		s.fd, s.byID = fd, map[int32]*watchedInode{}
	}
	id, err := unix.InotifyAddWatch(s.fd, "/proc/self/fd/"+strconv.Itoa(int(file)), unix.IN_MODIFY|unix.IN_CLOSE_WRITE)
	if err != nil {
		return nil
	}
	inode := s.byID[int32(id)]
	if inode == nil {
		inode = &watchedInode{id: int32(id)}
		s.byID[inode.id] = inode
	}
	inode.users++
	s.users++
	return inode
}

func (s *watchedInodes) remove(inode *watchedInode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inode.users--
	s.users--
	if inode.users == 0 {
		delete(s.byID, inode.id)
		_, _ = unix.InotifyRmWatch(s.fd, uint32(inode.id)) // the kernel may have ended the watch of a deleted file
	}
}

// writesOf returns a number that grows with each write to the inode, which may be nil.
func (s *watchedInodes) writesOf(inode *watchedInode) int {
	if inode == nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		n, err := unix.Read(s.fd, s.events[:])
		if errors.Is(err, unix.EAGAIN) {
			return inode.writes
		}
		if err != nil || n == 0 { // the events are unknown
			inode.writes++
			return inode.writes
		}
		// The events of a file have no name, so all have the same size.
		for e := s.events[:n]; len(e) >= unix.SizeofInotifyEvent; e = e[unix.SizeofInotifyEvent:] {
			s.count(int32(binary.NativeEndian.Uint32(e)), binary.NativeEndian.Uint32(e[4:]))
		}
	}
}

func (s *watchedInodes) count(id int32, mask uint32) {
	switch inode := s.byID[id]; {
	case mask&unix.IN_Q_OVERFLOW != 0:
		for _, inode := range s.byID {
			inode.writes++
		}
	case inode != nil && mask&(unix.IN_MODIFY|unix.IN_CLOSE_WRITE) != 0:
		inode.writes++
	}
}
