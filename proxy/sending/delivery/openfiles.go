package delivery

import (
	"errors"
	"math"
	"net"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// filesPerClient are its connection, a file of the cache, and a connection to a store or to another node.
	filesPerClient = 3
	// reservedFiles are for listeners, pipes, the database and the requests of other nodes.
	reservedFiles = 128
	// roomInterval is the time between two checks of a listener that has no room for a client.
	roomInterval = 10 * time.Millisecond
	// roomPatience is the time in which idle connections must make room. Otherwise their clients still use them.
	roomPatience = 5 * time.Second
)

// FileLimit returns the limit of open files, and the number of clients that the process can serve with it. An operator can
// change the limit of a running process.
func FileLimit() (files, clients int) {
	limit := unix.Rlimit{Cur: math.MaxInt32}
	_ = unix.Getrlimit(unix.RLIMIT_NOFILE, &limit) // an unknown limit stops no client
	files = int(min(limit.Cur, math.MaxInt32))
	return files, (files - min(reservedFiles, files*3/4)) / filesPerClient
}

// isFull reports whether a further client would take the files that the accepted ones need.
func (t *Tracker) isFull() bool {
	if t.config.MakeRoom == nil {
		return false
	}
	_, clients := FileLimit()
	kept, _ := t.counts()
	return int(t.open.Load())+kept/filesPerClient >= clients // a kept socket needs no further file
}

// LacksFiles reports whether the limit of open files has stopped the listeners now or within the given time.
func (t *Tracker) LacksFiles(within time.Duration) bool {
	if !canOpenFile() {
		t.noteLack()
		return true
	}
	last := t.lastLack.Load()
	return last != nil && time.Since(*last) < within
}

func (t *Tracker) noteLack() { t.lastLack.Store(new(time.Now())) }

// canOpenFile uses no file system, because one of them could hang.
func canOpenFile() bool {
	fd, err := unix.Eventfd(0, unix.EFD_CLOEXEC)
	if err == nil {
		_ = unix.Close(fd)
	}
	return !errors.Is(err, unix.EMFILE) && !errors.Is(err, unix.ENFILE)
}

// awaitRoom leaves new connections in the queue of the kernel, where they need no file.
func (l *listener) awaitRoom() error {
	//mutate:replace cmd/tests/systest/node.TestAcceptedClientsGetDataAtLimitOfOpenFiles l.tracker.isFull() => false
	for began := time.Now(); l.tracker.isFull(); {
		if l.closed.Load() {
			return net.ErrClosed
		}
		if !l.tracker.config.MakeRoom() || time.Since(began) > roomPatience {
			l.tracker.noteLack()
		}
		time.Sleep(roomInterval)
	}
	return nil
}
