package pull

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync/atomic"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/client/imageapi"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// partFile is the file FILE.part, which contains the data until the download is complete.
type partFile struct {
	file   *os.File
	target string      // final name
	former fs.FileInfo // the file that will be replaced, or nil

	lockFile string // "" if the file system has locks

	written atomic.Int64   // bytes since the file was opened
	syncs   errgroup.Group // the running sync, and the error of the first failed one
}

// partInfo identifies the image of a part file. The next download finds the complete chunks itself.
type partInfo struct {
	Version  int    `json:"version"`
	Image    string `json:"image"`
	Size     int64  `json:"size"`
	Hash     string `json:"hash"`
	Manifest string `json:"manifest"` // BLAKE3 hash of the manifest; "disk" for a disk; "" if there is none
}

func (c Config) partInfo() partInfo {
	j := partInfo{Version: 1, Image: c.Image.ID, Size: c.Size()}
	if p := imageapi.NewVerifier(c.Image); p.HasHash() {
		j.Hash = p.Algo + ":" + p.Expected
	}
	if c.Disk != nil {
		j.Manifest = "disk"
	} else if m := c.Manifest; m != nil {
		var h blake3.Hasher
		fmt.Fprintln(&h, m.Size, m.ChunkSize)
		for i := range m.Digests {
			_, _ = h.Write(m.Digests[i][:]) // never fails
		}
		sum := h.Sum256()
		j.Manifest = hex.EncodeToString(sum[:])
	}
	return j
}

// openPartFile opens and locks the part file. It discards the data of another image.
func openPartFile(name string, c Config) (_ *partFile, err error) {
	p := &partFile{}
	p.syncs.SetLimit(1)
	if p.target, p.former, err = resolveTarget(name); err != nil {
		return nil, err
	}
	mode := fs.FileMode(0o666)
	if p.former != nil {
		mode = p.former.Mode().Perm() | 0o600
	}
	// Other users may be able to write to the folder and create a symbolic link to any file.
	p.file, err = os.OpenFile(p.target+".part", os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, mode)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			p.close()
		}
	}()
	if err := p.lock(); err != nil {
		return nil, err
	}
	if err := p.checkIdentity(); err != nil {
		return nil, err
	}
	if err := p.keepReaders(0o600); err != nil {
		return nil, err
	}
	return p, p.prepare(c.partInfo(), c.ManifestErr)
}

func busyError(name string) error {
	return fmt.Errorf("%s.part is being written by another process", name)
}

// checkIdentity checks that no other download has renamed the part file, which must then not be changed.
func (p *partFile) checkIdentity() error {
	have, err := p.file.Stat()
	if err != nil {
		return err
	}
	if !have.Mode().IsRegular() {
		return imageapi.Errorf(imageapi.Usage, "%s exists and is not a regular file; remove it", p.file.Name())
	}
	if at, err := os.Lstat(p.file.Name()); err != nil || !os.SameFile(at, have) {
		return busyError(p.target)
	}
	return nil
}

// prepare keeps existing data of the same image. Chunk downloads check all of it. Stream downloads continue only those of
// another stream, because a chunk download leaves gaps.
func (p *partFile) prepare(want partInfo, unsure error) error {
	var have partInfo
	if b, err := os.ReadFile(p.infoPath()); err == nil && json.Unmarshal(b, &have) == nil {
		if have == want {
			return nil
		}
		chunks := have.Manifest != ""
		have.Manifest = want.Manifest
		if chunks && have == want && unsure != nil {
			return &imageapi.Error{Code: imageapi.Unreachable, Msg: p.file.Name() + " contains data that can't be checked now; try again later, or remove the file", Err: unsure}
		}
	}
	if have != want || want.Manifest == "" {
		// Otherwise a crash in between would leave old data that seems to belong to the new image.
		if err := p.file.Truncate(0); err != nil {
			return err
		}
	}
	b, err := json.Marshal(want)
	if err != nil {
		return err
	}
	return replaceFile(p.infoPath(), append(b, '\n')) // after a crash, a part of this text matches no image
}

func (p *partFile) infoPath() string { return p.target + ".part.json" }

func (p *partFile) close() {
	_ = p.awaitSync() // commit returns this error; an incomplete file does not need it
	p.file.Close()
	p.unlock()
}

// discard deletes the part file.
func (p *partFile) discard() {
	_ = os.Remove(p.file.Name()) // if this fails, the next download finds the wrong data
	_ = os.Remove(p.infoPath())
}

// commit syncs the file and renames it to its final name.
func (p *partFile) commit() error {
	if err := p.keepReaders(0); err != nil {
		return err
	}
	p.syncs.Go(p.sync)
	if err := p.awaitSync(); err != nil {
		return err
	}
	if err := os.Rename(p.file.Name(), p.target); err != nil {
		return err
	}
	if err := os.Remove(p.infoPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return syncFolder(parentDir(p.target))
}

func (p *partFile) sync() error { return syncFile(p.file) }

// findMissing resizes the file and returns the chunks to fetch. They and the chunks of zeros are holes in the file
// afterwards. kept is the number of bytes that it has.
func (p *partFile) findMissing(ctx context.Context, m *imageapi.Manifest, progress func(int64)) (want []bool, kept int64, err error) {
	st, err := p.file.Stat()
	if err != nil {
		return nil, 0, err
	}
	if err := p.file.Truncate(m.Size); err != nil {
		return nil, 0, err
	}
	want = make([]bool, len(m.Digests))
	buf := make([]byte, m.ChunkSize)
	for i, digest := range m.Digests {
		off, n := m.ChunkRange(i)
		hole := off >= st.Size()
		var err error
		if !hole {
			hole, err = p.isHole(off, n)
		}
		if err == nil && !hole {
			//mutate:replace TestDamagedPartFileIsRepaired == digest => != digest
			if _, err = p.file.ReadAt(buf[:n], off); err == nil && !m.IsZero(i) && blake3.Sum256(buf[:n]) == digest {
				kept += n
				progress(n)
				continue
			}
			if err == nil {
				//mutate:delete TestDamagedPartFileIsRepaired
				err = p.punchHole(off, n)
			}
		}
		if err != nil {
			return nil, 0, err
		}
		if ctx.Err() != nil {
			return nil, 0, context.Cause(ctx)
		}
		if want[i] = !m.IsZero(i); !want[i] {
			progress(n)
		}
	}
	return want, kept, nil
}

// isHole reports whether the range is a hole. Some file systems don't know, and report data everywhere.
func (p *partFile) isHole(off, n int64) (bool, error) {
	at, err := unix.Seek(int(p.file.Fd()), off, unix.SEEK_DATA)
	switch {
	case errors.Is(err, unix.ENXIO):
		return true, nil
	case errors.Is(err, unix.EINVAL):
		return false, nil
	}
	return at >= off+n, err
}

// clearRange makes a range a hole, unless it is one.
func (p *partFile) clearRange(off, n int64) error {
	if hole, err := p.isHole(off, n); hole || err != nil {
		return err
	}
	return p.punchHole(off, n)
}

// punchHole creates a hole, or writes zeros if the file system does not support holes.
func (p *partFile) punchHole(off, n int64) error {
	err := unix.Fallocate(int(p.file.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS) {
		return err
	}
	zeros := make([]byte, min(n, 4<<20))
	for end := off + n; off < end; off += int64(len(zeros)) {
		if _, err := p.file.WriteAt(zeros[:min(int64(len(zeros)), end-off)], off); err != nil {
			return err
		}
	}
	return nil
}

// blockSize is the size of a write, and of the smallest hole. For larger writes, Linux caches the file in large pages,
// which the host of a virtual machine often must provide first. This doubles the CPU time of a download.
const blockSize = 64 << 10

// writeSparse writes b into a hole of the file and skips its blocks of zeros.
func (p *partFile) writeSparse(b []byte, off int64) error {
	for len(b) > 0 {
		n := min(len(b), blockSize)
		if !chunk.IsZero(b[:n]) {
			if _, err := p.file.WriteAt(b[:n], off); err != nil {
				return err
			}
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}

const (
	// syncInterval is the number of written bytes after which a sync starts.
	syncInterval = 64 << 20
	// maxUnsynced is the number of written bytes after which the download waits for the disk.
	maxUnsynced = 8 * syncInterval
)

// countWritten records that n bytes were written. It starts a sync after each syncInterval, unless
// the previous one still runs. The disk therefore works during the download, and commit has little
// left to write.
//
// If the disk is slower than the network, countWritten waits after each maxUnsynced. Otherwise,
// the memory would fill with unwritten data, and an interrupted command could take minutes to end.
func (p *partFile) countWritten(n int64) {
	total := p.written.Add(n)
	before := total - n
	switch {
	case total/maxUnsynced > before/maxUnsynced:
		p.syncs.Go(p.sync) // waits for the previous sync
	case total/syncInterval > before/syncInterval:
		p.syncs.TryGo(p.sync)
	}
}

// awaitSync waits for the running sync. After a failed one, it deletes the part file: the next download would find data
// in the page cache that is not on the disk.
func (p *partFile) awaitSync() error {
	err := p.syncs.Wait()
	//mutate:false TestFailedSyncDeletesPartFile
	if err != nil && p.checkIdentity() == nil {
		p.discard()
	}
	return err
}

// maxLinks is the limit of Linux for symbolic links in a path.
const maxLinks = 40

// resolveTarget follows symbolic links, so that a download replaces the file. former is nil without such a file.
func resolveTarget(name string) (file string, former fs.FileInfo, err error) {
	switch st, err := os.Stat(name); { // the kernel may refuse to follow a link (fs.protected_symlinks)
	case err == nil && !st.Mode().IsRegular():
		return "", nil, notRegularError(name, st.Mode())
	case err == nil:
		former = st
	case !errors.Is(err, fs.ErrNotExist):
		return "", nil, err
	}
	for range maxLinks {
		to, err := os.Readlink(name)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, fs.ErrNotExist) { // not a link, or no such file
			return name, former, nil
		}
		if err != nil {
			return "", nil, err
		}
		if open, err := isProcLink(name); err != nil || open {
			return "", nil, errors.Join(err, imageapi.Errorf(imageapi.Usage,
				"%s is an open file of a process and can't be replaced; use - for standard output", name))
		}
		if !filepath.IsAbs(to) {
			to = parentDir(name) + to // not cleaned: after a link, .. is another folder
		}
		name = to
	}
	return "", nil, fmt.Errorf("%s: %w", name, unix.ELOOP)
}

// notRegularError explains why the target can't be replaced.
func notRegularError(name string, mode fs.FileMode) error {
	kind := "not a regular file"
	switch {
	case mode.IsDir():
		return imageapi.Errorf(imageapi.Usage, "%s is a folder", name)
	case mode&fs.ModeCharDevice != 0:
		kind = "a device"
	case mode&fs.ModeDevice != 0:
		kind = "a block device"
	case mode&fs.ModeNamedPipe != 0:
		kind = "a pipe"
	}
	return imageapi.Errorf(imageapi.Usage, "%s is %s and can't be replaced by a file; to write to it, use: glimpse pull IMAGE - >%s", name, kind, name)
}

// isProcLink reports whether a link is in /proc, where its text may not be the name of the file that it opens.
func isProcLink(link string) (bool, error) {
	var st unix.Statfs_t
	err := unix.Statfs(parentDir(link), &st)
	return st.Type == unix.PROC_SUPER_MAGIC, err
}

// parentDir returns the folder part of a name, with a slash at the end.
func parentDir(name string) string {
	dir, _ := filepath.Split(name)
	return cmp.Or(dir, "./")
}
