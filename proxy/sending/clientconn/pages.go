package clientconn

import (
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// pipeBytes is the largest size of a pipe that Linux gives every user. Smaller pipes need more CPU time.
	pipeBytes = 1 << 20
	// maxPipes keeps the memory of all pipes at half of Linux's limit for a user without privileges.
	maxPipes = 32
	// maxPipeTime is the time in which a client must read the content of a pipe. Then others get the pipe.
	maxPipeTime = 20 * time.Millisecond
)

// SendPages is Write without a copy of the data: the kernel sends the pages of b. It may do so long after the
// return, so the caller must never change these pages; see lentPages in package cachestore. SendPages copies the
// data if the connection uses TLS, the rate has a limit, the client is slow, no pipe is free, or the system
// doesn't allow this.
func (w *Writer) SendPages(b []byte) (n int, err error) {
	//mutate:replace TestEachWayOfSendingKeepsRate && !w.pacer.HasLimit() =>
	if w.tcp != nil && !w.pacer.HasLimit() {
		if p := w.pipes.take(); p != nil {
			n, err = w.sendThroughPipe(p, b)
			w.pipes.release(p)
		}
	}
	if err != nil || n == len(b) {
		return n, err
	}
	k, err := w.Write(b[n:])
	return n + k, err
}

// sendThroughPipe stops early if the client is slow.
func (w *Writer) sendThroughPipe(p *pipe, b []byte) (n int, err error) {
	for n < len(b) && p.length == 0 && err == nil {
		if !p.fill(b[n:]) {
			return n, nil
		}
		var k int64
		k, _, err = w.tryWrite(maxPipeTime, func() (int64, error) { return p.empty(w) })
		n += int(k)
	}
	return n, err
}

// pipe takes pages from memory to a connection. Linux has no direct way.
type pipe struct {
	in, out int // file descriptors
	length  int // bytes in the pipe
}

// fill puts the first pages of b into the empty pipe. It returns false if the system doesn't allow that.
func (p *pipe) fill(b []byte) bool {
	v := unix.Iovec{Base: &b[0]}
	v.SetLen(len(b))
	n, err := unix.Vmsplice(p.in, []unix.Iovec{v}, unix.SPLICE_F_NONBLOCK)
	p.length = max(0, n)
	return err == nil && n > 0
}

// empty sends the content of the pipe. It ends early at the write deadline of the connection. It also ends if the
// kernel refuses to send: then the caller sends a copy, which returns the error of a broken connection.
func (p *pipe) empty(w *Writer) (sent int64, err error) {
	raw, err := w.tcp.SyscallConn()
	if err != nil {
		return 0, err
	}
	err = raw.Write(func(fd uintptr) bool {
		for p.length > 0 {
			// A copy always follows pages. Without SPLICE_F_MORE, each call would end with a small packet.
			n, err := unix.Splice(p.out, nil, int(fd), nil, p.length, unix.SPLICE_F_NONBLOCK|unix.SPLICE_F_MORE)
			switch {
			case err == unix.EINTR:
				continue
			case err == unix.EAGAIN:
				return false // wait until the connection takes more data
			case err != nil || n <= 0:
				return true
			}
			p.length -= int(n)
			sent += int64(n)
		}
		return true
	})
	return sent, err
}

func (p *pipe) close() {
	unix.Close(p.in)
	unix.Close(p.out)
}

// pipePool holds the pipes of a server. The zero value is ready to use.
type pipePool struct {
	mu     sync.Mutex
	unused []*pipe
	count  int // of all pipes
}

// take returns an empty pipe, or nil if none is available.
func (s *pipePool) take() *pipe {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.unused); n > 0 {
		p := s.unused[n-1]
		s.unused = s.unused[:n-1]
		return p
	}
	if s.count == maxPipes {
		return nil
	}
	var fds [2]int
	if unix.Pipe2(fds[:], unix.O_CLOEXEC|unix.O_NONBLOCK) != nil {
		return nil
	}
	p := &pipe{in: fds[1], out: fds[0]}
	if _, err := unix.FcntlInt(uintptr(p.in), unix.F_SETPIPE_SZ, pipeBytes); err != nil {
		p.close()
		return nil
	}
	s.count++
	return p
}

// release returns a pipe to the pool. It closes a pipe that still has data, which discards the data.
func (s *pipePool) release(p *pipe) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.length > 0 {
		p.close()
		s.count--
		return
	}
	s.unused = append(s.unused, p)
}

// close closes all pipes. None may be in use.
func (s *pipePool) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.unused {
		p.close()
	}
	s.count -= len(s.unused)
	s.unused = nil
}
