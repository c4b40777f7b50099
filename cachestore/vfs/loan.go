package vfs

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// ErrChangedWhileSent means that a client may have got other bytes than those that were checked.
var ErrChangedWhileSent = errors.New("a file has changed while the kernel was sending it")

// maxLoanPipes leaves some pipes to LoadPages.
const maxLoanPipes = maxLoadPipes * 3 / 4

// Loan lets the kernel send checked pages of files to one client, without a copy. For each block:
//
//  1. Reader.ReadAt puts the pages into a pipe, and then copies them. The kernel can't evict pages in a pipe, so it
//     can't replace them by other bytes from the disk.
//  2. The caller checks the copy, and Send passes the pages from the pipe to the connection.
//  3. A program can still overwrite the pages while they wait in a socket. So the file stays open, and after the pages
//     have left, Confirm proves that nobody has written to the file.
//
// Only one goroutine at a time may use a Loan. The zero value is ready to use.
type Loan struct {
	pipe     *loanPipe // nil outside of Begin and End
	file     *Reader   // has the pages in the pipe
	from, to int64     // their range in the file
	read     []byte    // the copy of the first block in the pipe; nil: there is none
	waited   bool      // for the disk, since Begin

	sent   []sentFile // not confirmed yet, in the order of sending
	failed error
}

type sentFile struct {
	file *Reader
	due  int64 // see Send
}

// Begin lets the following reads hold their pages, if a pipe is free. The caller must call End soon.
func (l *Loan) Begin() {
	if loadPipes.Load() >= maxLoanPipes {
		return
	}
	ends, release, ok := openLoadPipe()
	if !ok {
		release()
		return
	}
	l.pipe, l.waited = &loanPipe{out: ends[0], in: ends[1], release: release}, false
}

// WasCheap reports whether no block since Begin has needed a copy or the disk.
func (l *Loan) WasCheap() bool { return l.pipe != nil && !l.waited }

// End drops the pipe and its pages. The following blocks are copies.
func (l *Loan) End() {
	if l.pipe != nil {
		l.pipe.close()
	}
	l.setFile(nil)
	l.pipe, l.read, l.from, l.to = nil, nil, 0, 0
}

// hold reports whether the pipe begins with the pages of a read. The error is that of the guard. l may be nil.
func (l *Loan) hold(ctx context.Context, r *Reader, off int64, n int) (bool, error) {
	if l == nil || l.pipe == nil || n != ReadPiece {
		return false, nil
	}
	l.read = nil
	if l.from == l.to && r.config.Pages.canLend() {
		err := l.fill(ctx, r, off)
		if err != nil {
			l.End()
			return false, err
		}
	}
	if l.file != r || l.from != off || l.to-off < ReadPiece {
		l.End()
	}
	return l.pipe != nil, nil
}

// fill puts the next pages of a file into the empty pipe, if the file can be watched.
func (l *Loan) fill(ctx context.Context, r *Reader, off int64) error {
	if l.file != r {
		isOpen := r.acquire()
		if !isOpen {
			return nil
		}
		l.setFile(r)
	}
	isWatched := r.watch.begin(r.config.OSFile)
	if !isWatched {
		return nil
	}
	pipe, end := l.pipe, min(off+loadPiece, r.config.End)
	var to int64
	fill := func() error {
		WhileOpen(r.config.OSFile, func(fd uintptr) { to = pipe.fill(int(fd), off, end) })
		return nil // after a failure, the plain read tells the reason
	}
	if r.hasPages(off, end) {
		_ = fill()
	} else {
		err := r.config.Guard(ctx, end-off, fill)
		if err != nil {
			return err
		}
		r.config.Pages, l.waited = r.config.Pages.WithLoaded(off, to), true
	}
	l.from, l.to = off, to
	return nil
}

// setFile releases the former file. The caller has acquired r, unless r is nil.
func (l *Loan) setFile(r *Reader) {
	if l.file != nil {
		l.file.release()
	}
	l.file = r
}

// Send sends the pages of b, which the caller has just read and checked. splice passes n bytes from a pipe to the
// client, or fewer. The caller sends the rest of b as a copy. due is the position for Confirm at which b has left all
// queues.
func (l *Loan) Send(b []byte, due int64, splice func(pipe, n int) (int, error)) (int, error) {
	isHeld := len(l.read) > 0 && len(b) == len(l.read) && &b[0] == &l.read[0]
	// After the end of its reader, another location may have filled b.
	//mutate:false TestOnlyPagesThatWereHeldDuringTheirReadAreSent
	if !isHeld || l.file.closed.Load() {
		l.End()
		return 0, nil
	}
	if len(l.sent) == 0 || l.sent[len(l.sent)-1] != (sentFile{l.file, due}) {
		l.file.users.Add(1)
		l.sent = append(l.sent, sentFile{l.file, due})
	}
	n, err := splice(l.pipe.out, len(b))
	l.from, l.read = l.from+int64(n), nil
	if n < len(b) {
		l.End()
	}
	return n, err
}

// Confirm returns an error if a file whose pages are due at pos may have changed. All later calls fail too.
func (l *Loan) Confirm(pos int64) error {
	for len(l.sent) > 0 && l.sent[0].due <= pos {
		file := l.sent[0].file
		if file.watch.mayHaveChanged(file.config.OSFile) {
			l.failed = ErrChangedWhileSent
		}
		file.release()
		l.sent = slices.Delete(l.sent, 0, 1)
	}
	return l.failed
}

// Close releases the files.
func (l *Loan) Close() {
	l.End()
	for _, f := range l.sent {
		f.file.release()
	}
	l.sent = nil
}

type offerKey struct{}

// WithLoan offers a loan to the first file that is opened with the returned context. l may be nil.
func WithLoan(ctx context.Context, l *Loan) context.Context {
	var offer atomic.Pointer[Loan]
	offer.Store(l)
	return context.WithValue(ctx, offerKey{}, &offer)
}

// TakeLoan returns the loan of WithLoan, or nil.
func TakeLoan(ctx context.Context) *Loan {
	offer, ok := ctx.Value(offerKey{}).(*atomic.Pointer[Loan])
	if !ok {
		return nil
	}
	return offer.Swap(nil)
}

// loanPipe stays open while an abandoned call fills it, because closing it would wait for that call.
type loanPipe struct {
	in, out int
	release func()
	state   atomic.Int32
}

const (
	pipeIsIdle = iota
	pipeIsFilling
	pipeIsClosed
)

// fill returns the end of the bytes that the pipe has got.
func (p *loanPipe) fill(fd int, off, end int64) int64 {
	if !p.state.CompareAndSwap(pipeIsIdle, pipeIsFilling) {
		return off
	}
	for off < end {
		n, err := unix.Splice(fd, &off, p.in, nil, int(end-off), 0)
		if n <= 0 && !errors.Is(err, unix.EINTR) {
			break
		}
	}
	wasClosed := p.state.Swap(pipeIsIdle) == pipeIsClosed
	if wasClosed {
		p.release()
	}
	return off
}

func (p *loanPipe) close() {
	was := p.state.Swap(pipeIsClosed)
	if was == pipeIsIdle {
		p.release()
	}
}
