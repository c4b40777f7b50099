package file

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/vfs/direct"
	"glimpse/registry/base/vfs/gate"

	"golang.org/x/sys/unix"
)

// tempPrefix begins the names of temporary files. No key, also not in Glance, begins with it.
const tempPrefix = ".glimpse-upload-"

// saltSize is the number of random digits in a temporary name. They separate parallel uploads of a key.
const saltSize = 16

// parseTempName returns the key in the name of a temporary file.
func parseTempName(temp string) (key string, ok bool) {
	rest, ok := strings.CutPrefix(temp, tempPrefix)
	i := len(rest) - saltSize - 1
	if !ok || i <= 0 || rest[i] != '-' {
		return "", false
	}
	return rest[:i], true
}

// holeBlock is the smallest hole in a thin file. It is the usual block size of file systems.
const holeBlock = 4096

// Create prepares an upload. The first Write creates the temporary file.
func (s *Store) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	o, err := s.chooseFolder(ctx, max(size, 0)).opened()
	if err == nil {
		err = o.call(ctx, o.checkMounted, nil) // otherwise the upload could go to the wrong file system
	}
	if err != nil {
		//mutate:true TestStoreWaitsForUnavailableRegistry
		//mutate:false TestUnmountedFolderIsUnusedUntilMounted
		if o.isChecked() && !gate.HasLeft(err) {
			err = markedError{err, backends.ErrNoFolder}
		}
		return nil, err
	}
	if err := o.checkFreeName(ctx, key); err != nil {
		return nil, err
	}
	var salt [saltSize / 2]byte
	if _, err := rand.Read(salt[:]); err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	temp := tempPrefix + key + "-" + hex.EncodeToString(salt[:])
	if err := o.checkWritable(ctx, temp); err != nil {
		return nil, err
	}
	return &writer{ctx: ctx, in: o, key: key, temp: temp, size: size, perm: s.perm, thin: s.thin}, nil
}

// checkWritable returns ErrNotWritable if the file system refuses a new file. access(2) ignores the capabilities of a process, so
// its refusal is confirmed with the temporary file.
func (o *folderState) checkWritable(ctx context.Context, temp string) error {
	if err := o.call(ctx, func() error { return unix.Access(o.path, unix.W_OK) }, nil); err == nil || gate.HasLeft(err) {
		return err
	}
	probe := writer{in: o, temp: temp}
	return cmp.Or(probe.createTemp(ctx), probe.Cancel())
}

// writer is an upload. An abandoned call may still use f and out, so only Cancel touches them after a failure.
type writer struct {
	ctx       context.Context // of Create
	in        *folderState
	changes   sync.WaitGroup // calls of change that have not returned from the kernel
	key, temp string
	public    string         // Glance's name
	claim     backends.Claim // nil: the file gets the key as its name
	f         *os.File       // nil before the first Write
	out       *direct.File   // writes to f
	size      int64
	written   int64
	reserved  int64       // offset up to which disk space is reserved; 0: the file system can't reserve space
	perm      fs.FileMode // 0: the umask decides
	syncs     earlySync
	thin      bool
	done      bool
	failed    error
}

// file returns the folder with the gate for the temporary file.
func (w *writer) file() *folderState { return w.in.callsFor(uploads, w.temp) }

// change runs a system call that changes the file, with call or callLong. Cancel removes the file only after fn has returned.
func (w *writer) change(ctx context.Context, call func(context.Context, func() error, func()) error, fn func() error) error {
	w.changes.Add(1)
	err := call(ctx, fn, w.changes.Done)
	//mutate:true TestCancelIsNotCleanWhileACallMayHappen
	if !errors.Is(err, gate.ErrAbandoned) {
		w.changes.Done()
	}
	return err
}

// createTemp creates the temporary file. A full disk fails before the client sends data, if the size is known.
func (w *writer) createTemp(ctx context.Context) error {
	if w.failed != nil || w.f != nil {
		return w.failed
	}
	w.failed = w.change(ctx, w.file().call, func() (err error) {
		if w.f, err = w.in.root.OpenFile(w.temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, cmp.Or(w.perm, 0o640)); err != nil {
			return err
		}
		if w.out = direct.Buffered(w.f); !w.in.isRemote.Load() {
			w.out = direct.New(w.f)
		}
		if w.perm != 0 { // independent of the umask
			return w.f.Chmod(w.perm)
		}
		return nil
	})
	switch {
	case errors.Is(w.failed, fs.ErrPermission):
		w.failed = markedError{w.failed, backends.ErrNotWritable}
	case w.failed == nil && w.size > 0 && !w.thin:
		w.failed = w.reserveFirst()
	}
	return w.failed
}

// spaceTimeout is the time after which an upload begins without knowing the free space.
const spaceTimeout = 2 * time.Second

func (w *writer) reserveFirst() error {
	ctx, cancel := context.WithTimeout(w.ctx, spaceTimeout)
	defer cancel()
	has, unknown := w.in.measure(ctx) // before the reservation, which can cover the whole file
	if err := w.reserveSpace(firstWindow); err != nil {
		return err
	}
	if unknown == nil && w.reserved > 0 && w.size > has.free {
		return translateError(unix.ENOSPC)
	}
	return nil
}

// A client can announce a large file and send little data. It must not block the space for others. So the store
// reserves as much as the file already has, between these limits.
const (
	firstWindow = 1 << 20
	maxWindow   = 64 << 20
)

// reserveSpace reserves the next n bytes at most. Where that is not supported, a later write finds the disk full.
func (w *writer) reserveSpace(n int64) error {
	n = min(n, w.size-w.reserved)
	err := w.change(w.ctx, w.file().callLong, func() error { // NFS first sends the unwritten data
		return unix.Fallocate(int(w.f.Fd()), unix.FALLOC_FL_KEEP_SIZE, w.reserved, n)
	})
	switch {
	case err == nil:
		w.reserved += n
	case errors.Is(err, backends.ErrFull), gate.HasLeft(err):
		return err
	}
	return nil
}

// reserveAhead reserves more space before a write exceeds the reserved space.
func (w *writer) reserveAhead(end int64) error {
	for w.reserved > 0 && w.reserved < w.size && w.reserved < end {
		before := w.reserved
		if err := w.reserveSpace(min(before, maxWindow)); err != nil {
			return err
		}
		if w.reserved == before { // the file system no longer supports it
			return nil
		}
	}
	return nil
}

func (w *writer) Write(p []byte) (int, error) {
	if err := w.createTemp(w.ctx); err != nil {
		return 0, err
	}
	if w.size >= 0 && w.written+int64(len(p)) > w.size {
		w.failed = w.tooMuchData()
		return 0, w.failed
	}
	if w.failed = w.reserveAhead(w.written + int64(len(p))); w.failed != nil {
		return 0, w.failed
	}
	k, err := w.writeData(p)
	w.written += int64(k)
	if err == nil {
		err = w.syncs.wrote(k, func() error { return w.change(w.ctx, w.file().callLong, w.f.Sync) })
	}
	w.failed = err
	return k, w.failed
}

// writeData appends p to the file. In a thin file it leaves holes for blocks of zeros.
func (w *writer) writeData(p []byte) (n int, err error) {
	if !w.thin {
		return w.writeAt(p, w.written)
	}
	for n < len(p) {
		hole := chunk.IsZero(p[n:min(len(p), n+holeBlock)])
		end := n
		for end < len(p) && chunk.IsZero(p[end:min(len(p), end+holeBlock)]) == hole {
			end = min(len(p), end+holeBlock)
		}
		if !hole {
			if _, err := w.writeAt(p[n:end], w.written+int64(n)); err != nil {
				return n, err
			}
		}
		n = end
	}
	return n, nil
}

// maxWrite lets the timeout see the progress of a slow file system. Direct writes to a local disk are faster in one piece.
const maxWrite = 1 << 20

func (w *writer) writeAt(p []byte, off int64) (n int, err error) {
	for n < len(p) {
		piece, at := p[n:], off+int64(n)
		if !w.out.IsDirect() {
			piece = piece[:min(len(piece), maxWrite)]
		}
		err := w.change(w.ctx, w.file().call, func() error {
			_, err := w.out.WriteAt(piece, at)
			return err
		})
		if err != nil {
			return n, err
		}
		n += len(piece)
	}
	return n, nil
}

var _ backends.SparseWriter = (*writer)(nil)

// LeaveHoles implements backends.SparseWriter.
func (w *writer) LeaveHoles() { w.thin = true }

// WriteHole implements backends.SparseWriter. Commit sets the size of the file.
func (w *writer) WriteHole(n int64) error {
	if _, err := w.Write(nil); err != nil {
		return err
	}
	if w.size >= 0 && w.written+n > w.size {
		w.failed = w.tooMuchData()
		return w.failed
	}
	w.written += n
	return nil
}

func (w *writer) tooMuchData() error {
	return fmt.Errorf("file: the data exceed the announced size of %d bytes", w.size)
}

func (w *writer) Locator() backends.Locator { return w.in.locatorFor(w.key) }

// Commit syncs the data, then gives the file its name, then syncs the folder.
func (w *writer) Commit(ctx context.Context) (backends.Locator, error) {
	switch {
	case w.done:
		return backends.Locator{}, errors.New("file: the upload has already ended")
	case w.failed != nil:
		return backends.Locator{}, w.failed
	case ctx.Err() != nil:
		return backends.Locator{}, ctx.Err()
	case w.size >= 0 && w.written != w.size:
		return backends.Locator{}, fmt.Errorf("file: received %d bytes, but the announced size is %d", w.written, w.size)
	}
	if w.failed = w.finishFile(ctx); w.failed != nil { // after a failed sync, the data on the disk are unknown
		return backends.Locator{}, w.failed
	}
	at, err := w.giveName(ctx)
	if w.failed = err; err != nil {
		return backends.Locator{}, err
	}
	w.done = true
	//mutate:replace cmd/tests/systest/integrity.TestUploadIsSyncedBeforeItIsAcknowledged w.in.syncEntries(ctx) => nil
	return at, w.in.syncEntries(ctx)
}

// finishFile makes the temporary file durable, and closes it.
func (w *writer) finishFile(ctx context.Context) error {
	if err := w.createTemp(ctx); err != nil {
		return err
	}
	//mutate:false TestCommitFailsAfterFailedEarlySync
	if err := w.syncs.wait(); err != nil {
		return err
	}
	return w.change(ctx, w.file().callLong, func() error {
		if w.thin {
			if err := w.f.Truncate(w.written); err != nil {
				return err
			}
		}
		//mutate:replace cmd/tests/systest/integrity.TestUploadIsSyncedBeforeItIsAcknowledged w.f.Sync() => error(nil)
		if err := w.f.Sync(); err != nil {
			return err
		}
		return w.f.Close() // SMB can't rename an open file, and NFS may change its time when it is closed
	})
}

// cancelTimeout is the longest delay of an answer, or of the end of the node, by the removal of a temporary file.
const cancelTimeout = 10 * time.Second

// Cancel removes the temporary file. If the folder is silent or slow, Cancel fails, and the removal happens later.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.done = true
	removed := make(chan error, 1)
	go w.discard(removed)
	if errors.Is(w.failed, gate.ErrSilent) {
		return w.failed // the upload has waited for its timeout already
	}
	select {
	case err := <-removed:
		return translateError(err)
	case <-time.After(cancelTimeout):
		return translateError(gate.ErrSilent)
	}
}

// discard waits without a thread until the kernel has returned all calls of the upload, and then removes the file.
func (w *writer) discard(removed chan<- error) {
	_ = w.syncs.wait() // nobody needs the data
	w.changes.Wait()
	if w.f == nil {
		removed <- nil
		return
	}
	w.in.gate.For(unlinks, w.temp).Go(func() {
		_ = w.f.Close() // Commit may have closed the file
		removed <- w.in.removeTemp(w.temp)
	})
}
