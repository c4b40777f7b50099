// Package direct writes files without the page cache (O_DIRECT). The page cache costs a copy of
// all data, which has no benefit for data that is read much later or never. In the benchmark of
// uploads this copy was nearly half of the CPU time: 4.8 seconds per GiB with it, 2.7 without.
//
// Results and errors are the same as for a normal file. Some writes still use the page cache:
// short or unaligned ones, those to file systems other than ext4 and xfs, and those that the
// device rejects.
package direct

import (
	"errors"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// alignment is the alignment of offset, length and address of a direct write. Devices require
// their logical block size, which is 512 or 4096 bytes.
const alignment = 4096

// minDirectWrite is the shortest direct write. For shorter ones, switching O_DIRECT on and off
// costs more than the copy.
const minDirectWrite = 64 << 10

// File writes with O_DIRECT when possible. Only one goroutine at a time may use it. The caller
// closes the underlying file.
type File struct {
	file      *os.File
	pos       int64 // of the next Write
	supported bool  // the file system supports fast direct writes
	enabled   bool  // O_DIRECT is set
}

// New returns a File that writes to f.
func New(f *os.File) *File {
	var st unix.Statfs_t
	err := unix.Fstatfs(int(f.Fd()), &st)
	// On a network file system, a direct write waits for the server.
	return &File{file: f, supported: err == nil && (st.Type == unix.EXT4_SUPER_MAGIC || st.Type == unix.XFS_SUPER_MAGIC)}
}

// Buffered returns a File that always uses the page cache. Unlike New, it makes no system call.
func Buffered(f *os.File) *File { return &File{file: f} }

// IsDirect reports whether long writes bypass the page cache.
func (w *File) IsDirect() bool { return w.supported }

// WriteAt writes all of p or returns an error.
func (w *File) WriteAt(p []byte, off int64) (n int, err error) {
	if w.supported && len(p) >= minDirectWrite && off%alignment == 0 && uintptr(unsafe.Pointer(unsafe.SliceData(p)))%alignment == 0 {
		if n, err = w.writeDirect(p[:len(p)/alignment*alignment], off); err != nil || n == len(p) {
			return n, err
		}
	}
	if err := w.setDirect(false); err != nil {
		return n, err
	}
	m, err := w.file.WriteAt(p[n:], off+int64(n))
	return n + m, err
}

// Write appends p to the data of earlier calls of Write.
func (w *File) Write(p []byte) (int, error) {
	n, err := w.WriteAt(p, w.pos)
	w.pos += int64(n)
	return n, err
}

// writeDirect writes p with O_DIRECT. If that is not possible, it returns fewer bytes and no
// error.
func (w *File) writeDirect(p []byte, off int64) (int, error) {
	if err := w.setDirect(true); err != nil {
		w.supported = false
		return 0, nil
	}
	n, err := w.file.WriteAt(p, off)
	if errors.Is(err, unix.EINVAL) {
		w.supported, err = false, nil
	}
	return n, err
}

func (w *File) setDirect(on bool) error {
	if w.enabled == on {
		return nil
	}
	flags, err := unix.FcntlInt(w.file.Fd(), unix.F_GETFL, 0)
	if err != nil {
		return err
	}
	if on {
		flags |= unix.O_DIRECT
	} else {
		flags &^= unix.O_DIRECT
	}
	if _, err = unix.FcntlInt(w.file.Fd(), unix.F_SETFL, flags); err == nil {
		w.enabled = on
	}
	return err
}
