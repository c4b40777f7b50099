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
	"syscall"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/cachestore/vfs/direct"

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

// chooseFolder returns the folder for a new file: the one with the highest priority that has enough space, then the
// one with the most. Read-only and missing folders have none. If none fits, the upload to the first one fails with
// the reason.
func (s *Store) chooseFolder(size int64) *dir {
	var best *dir
	most := int64(0)
	for _, d := range s.dirs {
		if best != nil && d.priority < best.priority {
			break
		}
		if free := d.freeSpace(); free >= size && free > most {
			best, most = d, free
		}
	}
	if best == nil {
		return s.dirs[0]
	}
	return best
}

// freeSpace returns the number of bytes that can be written to the folder.
func (d *dir) freeSpace() int64 {
	var st unix.Statfs_t
	if !d.isMounted() || unix.Statfs(d.path, &st) != nil || st.Flags&unix.ST_RDONLY != 0 {
		return 0
	}
	return int64(st.Bavail) * st.Bsize
}

// Create prepares an upload. The first Write creates the temporary file.
func (s *Store) Create(_ context.Context, key string, size int64) (backends.Writer, error) {
	d := s.chooseFolder(max(size, 0))
	root, err := d.openedRoot()
	if err == nil && !d.isMounted() { // otherwise the upload would go to the wrong file system
		err = fmt.Errorf("file: the folder of the store is missing; is its file system mounted? %w", backends.ErrUnavailable)
	}
	if err != nil {
		//mutate:true TestStoreWaitsForUnavailableRegistry
		//mutate:false TestUnmountedFolderIsUnusedUntilMounted
		if d.isChecked() {
			err = markedError{err, backends.ErrNoFolder}
		}
		return nil, err
	}
	if err := checkFreeName(root, key); err != nil {
		return nil, err
	}
	var salt [saltSize / 2]byte
	if _, err := rand.Read(salt[:]); err != nil {
		return nil, fmt.Errorf("file: %w", err)
	}
	temp := tempPrefix + key + "-" + hex.EncodeToString(salt[:])
	if err := d.checkWritable(root, temp); err != nil {
		return nil, err
	}
	return &writer{d: d, root: root, key: key, temp: temp, size: size, perm: s.perm, thin: s.thin}, nil
}

// checkWritable returns ErrNotWritable if the file system refuses a new file. access(2) ignores the capabilities of a process, so
// its refusal is confirmed with the temporary file.
func (d *dir) checkWritable(root *os.Root, temp string) error {
	if unix.Access(d.path, unix.W_OK) == nil {
		return nil
	}
	probe := writer{d: d, root: root, temp: temp}
	if err := probe.createTemp(); errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return markedError{err, backends.ErrNotWritable}
	}
	return probe.Cancel()
}

type writer struct {
	d         *dir
	root      *os.Root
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

// createTemp creates the temporary file. A full disk fails before the client sends data, if the size is known.
func (w *writer) createTemp() error {
	if w.f != nil || w.failed != nil {
		return w.failed
	}
	perm := w.perm
	perm = cmp.Or(perm, 0o640)
	f, err := w.root.OpenFile(w.temp, os.O_CREATE|os.O_EXCL|os.O_WRONLY, perm)
	if err != nil {
		w.failed = w.d.translateError(err)
		return w.failed
	}
	w.f, w.out = f, direct.New(f)
	w.failed = w.prepareFile(w.perm)
	return w.failed
}

func (w *writer) prepareFile(perm fs.FileMode) error {
	if perm != 0 { // independent of the umask
		if err := w.f.Chmod(perm); err != nil {
			return translateError(err)
		}
	}
	if w.size <= 0 || w.thin {
		return nil
	}
	var st unix.Statfs_t
	if err := unix.Fstatfs(int(w.f.Fd()), &st); err != nil {
		return translateError(err)
	}
	// This must happen before the reservation, which can cover the whole file.
	free := int64(st.Bavail) * st.Bsize
	if err := w.reserveSpace(firstWindow); err != nil {
		return err
	}
	if w.reserved > 0 && w.size > free {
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
	err := unix.Fallocate(int(w.f.Fd()), unix.FALLOC_FL_KEEP_SIZE, w.reserved, n)
	switch {
	case err == nil:
		w.reserved += n
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return translateError(err)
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
	if err := w.createTemp(); err != nil {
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
		err = w.syncs.wrote(k, w.f.Sync)
	}
	w.failed = translateError(err)
	return k, w.failed
}

// writeData appends p to the file. In a thin file it leaves holes for blocks of zeros.
func (w *writer) writeData(p []byte) (n int, err error) {
	if !w.thin {
		return w.out.WriteAt(p, w.written)
	}
	for n < len(p) {
		hole := chunk.IsZero(p[n:min(len(p), n+holeBlock)])
		end := n
		for end < len(p) && chunk.IsZero(p[end:min(len(p), end+holeBlock)]) == hole {
			end = min(len(p), end+holeBlock)
		}
		if !hole {
			if _, err := w.out.WriteAt(p[n:end], w.written+int64(n)); err != nil {
				return n, err
			}
		}
		n = end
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

func (w *writer) Locator() backends.Locator { return w.d.locatorFor(w.key) }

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
	if err := w.createTemp(); err != nil {
		return backends.Locator{}, err
	}
	if w.thin {
		if err := w.f.Truncate(w.written); err != nil {
			return backends.Locator{}, translateError(err)
		}
	}
	//mutate:false TestCommitFailsAfterFailedEarlySync
	if w.failed = translateError(w.syncs.wait()); w.failed != nil {
		return backends.Locator{}, w.failed
	}
	//mutate:replace cmd/tests/systest.TestUploadIsSyncedBeforeItIsAcknowledged w.f.Sync() => error(nil)
	if err := w.f.Sync(); err != nil {
		w.failed = translateError(err) // after a failed sync, the data on the disk are unknown
		return backends.Locator{}, w.failed
	}
	// SMB can't rename an open file, and NFS may change its time when it is closed.
	if w.failed = translateError(w.f.Close()); w.failed != nil {
		return backends.Locator{}, w.failed
	}
	at, err := w.giveName(ctx)
	if w.failed = err; err != nil {
		return backends.Locator{}, err
	}
	w.done = true
	//mutate:replace cmd/tests/systest.TestUploadIsSyncedBeforeItIsAcknowledged syncFolder(w.root) => nil
	return at, syncFolder(w.root)
}

// Cancel removes the temporary file.
func (w *writer) Cancel() error {
	if w.done {
		return nil
	}
	w.done = true
	if w.f == nil {
		return nil
	}
	_ = w.syncs.wait() // nobody needs the data
	_ = w.f.Close()    // Commit may have closed the file
	err := w.root.Remove(w.temp)
	if errors.Is(err, syscall.ENOENT) {
		return nil
	}
	return translateError(err)
}
