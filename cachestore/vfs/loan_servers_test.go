//go:build servers

package vfs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

const lentFileBytes = 8 * ReadPiece

// newEqualFiles returns the paths of files with the same data, on a file system that allows a loan.
func newEqualFiles(t *testing.T, data []byte, count int) (disk testenv.LoopDisk, paths []string) {
	disk = testenv.NewLoopDisk(t, 128<<20)
	for i := range count {
		paths = append(paths, filepath.Join(disk.Dir, string(rune('a'+i))))
		testkit.Must(t, os.WriteFile(paths[i], data, 0o600))
	}
	return disk, paths
}

// lending is a response that sends one file.
type lending struct {
	t      *testing.T
	loan   Loan
	file   *os.File
	reader *Reader
}

func newLending(t *testing.T, path string) *lending {
	f, err := os.Open(path)
	testkit.Must(t, err)
	l := &lending{t: t, file: f}
	l.reader = NewReader(ReaderConfig{
		File: f, OSFile: f, Pages: PageCacheOfRange(f.Fd(), 0, lentFileBytes), End: lentFileBytes,
		Guard: func(_ context.Context, _ int64, call func() error) error { return call() }, Close: func() { f.Close() },
	})
	l.reader.LendTo(&l.loan)
	l.loan.Begin()
	t.Cleanup(func() {
		l.reader.Close()
		l.loan.Close()
		if f.Close() == nil {
			t.Error("the file has stayed open")
		}
	})
	return l
}

func (l *lending) read(off int64) []byte {
	b := make([]byte, ReadPiece)
	_, err := l.reader.ReadAt(l.t.Context(), b, off, lentFileBytes-off)
	testkit.Must(l.t, err)
	return b
}

// send returns the bytes that the client gets from the pipe. They are due at off+1.
func (l *lending) send(b []byte, off int64) (got []byte) {
	_, err := l.loan.Send(b, off+1, func(pipe, n int) (int, error) {
		got = make([]byte, n)
		return unix.Read(pipe, got)
	})
	testkit.Must(l.t, err)
	return got
}

func (l *lending) dropPages() {
	testkit.Must(l.t, errors.Join(l.file.Sync(), unix.Fadvise(int(l.file.Fd()), 0, 0, unix.FADV_DONTNEED)))
}

// writeKeepingTime writes like rsync --inplace --times.
func writeKeepingTime(path string, b []byte) error {
	before, err := os.Stat(path)
	if err != nil {
		return err
	}
	return errors.Join(writeInPlace(path, b), os.Chtimes(path, time.Time{}, before.ModTime()))
}

func writeInPlace(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

func mapForWriting(t *testing.T, path string) []byte {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	testkit.Must(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, lentFileBytes, unix.PROT_WRITE, unix.MAP_SHARED)
	testkit.Must(t, errors.Join(err, f.Close()))
	t.Cleanup(func() { testkit.Must(t, unix.Munmap(mapped)) })
	return mapped
}

// A read or a stat would fail now, but that says nothing about the pages that the client has got.
func TestFailedDiskIsNoWrite(t *testing.T) {
	const shutDown, withoutFlush = 0x8004587d, 2 // FS_IOC_SHUTDOWN
	_, paths := newEqualFiles(t, testkit.DataBytes(t, lentFileBytes), 1)
	l := newLending(t, paths[0])
	if l.send(l.read(0), 0) == nil {
		t.Fatal("the client has got no pages")
	}
	l.loan.End()
	l.dropPages()
	testkit.Must(t, os.Remove(paths[0]))
	testkit.Must(t, unix.IoctlSetPointerInt(int(l.file.Fd()), shutDown, withoutFlush))
	testkit.Must(t, l.loan.Confirm(1))
}

func TestWriteToSentFileIsNoticed(t *testing.T) {
	data := testkit.DataBytes(t, lentFileBytes)
	wrong := []byte{^data[0]}
	cases := []struct {
		name    string
		isWrite bool
		change  func(path string) error
	}{
		{"nothing", false, func(string) error { return nil }},
		{"deleted", false, os.Remove},
		{"renamed", false, func(p string) error { return os.Rename(p, p+".new") }},
		{"linked", false, func(p string) error { return os.Link(p, p+".link") }},
		{"new mode", false, func(p string) error { return os.Chmod(p, 0o640) }},
		{"new owner", false, func(p string) error { return os.Chown(p, 1, 1) }},
		{"same owner", false, func(p string) error { return os.Chown(p, 0, 0) }},
		{"new attribute", false, func(p string) error { return unix.Setxattr(p, "user.backup", []byte("1"), 0) }},
		{"times set by a backup", false, func(p string) error { return os.Chtimes(p, time.Now(), time.Now()) }},
		{"linked and deleted", false, func(p string) error {
			return errors.Join(os.Link(p, p+".link"), os.Remove(p), os.Remove(p+".link"))
		}},
		{"mapped and written", true, func(p string) error { mapForWriting(t, p)[0] = wrong[0]; return nil }},
		{"written", true, func(p string) error { return writeInPlace(p, wrong) }},
		{"cut", true, func(p string) error { return os.Truncate(p, 5) }},
		{"written with its time", true, func(p string) error { return writeKeepingTime(p, wrong) }},
		{"written with its time and restored", true, func(p string) error {
			return errors.Join(writeKeepingTime(p, wrong), writeKeepingTime(p, data))
		}},
		{"written with its time and deleted", true, func(p string) error {
			return errors.Join(writeKeepingTime(p, wrong), os.Remove(p))
		}},
		{"written, restored and deleted", true, func(p string) error {
			return errors.Join(writeInPlace(p, wrong), writeInPlace(p, data), os.Remove(p))
		}},
	}
	_, paths := newEqualFiles(t, data, len(cases))
	for i, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			l := newLending(t, paths[i])
			if i%2 == 0 {
				l.dropPages()
			}
			for off := int64(0); off < lentFileBytes; off += ReadPiece {
				if !bytes.Equal(l.send(l.read(off), off), data[off:][:ReadPiece]) {
					t.Fatalf("the pipe lacks the block at %d", off)
				}
			}
			l.reader.Close()
			testkit.Must(t, l.loan.Confirm(0)) // nothing is due, so it must not count as confirmed
			testkit.Must(t, c.change(paths[i]))
			for _, pos := range []int64{1, lentFileBytes} {
				err := l.loan.Confirm(pos)
				if errors.Is(err, ErrChangedWhileSent) != c.isWrite {
					t.Errorf("at %d: %v", pos, err)
				}
			}
		})
	}
}

func TestFileThatCouldChangeUnnoticedIsCopied(t *testing.T) {
	data := testkit.DataBytes(t, lentFileBytes)
	_, paths := newEqualFiles(t, data, 3)
	expectCopy := func(reason, path string) {
		l := newLending(t, path)
		b := l.read(0)
		if !bytes.Equal(b, data[:ReadPiece]) || l.send(b, 0) != nil {
			t.Errorf("the client gets no copy of %s", reason)
		}
	}
	mapForWriting(t, paths[0])
	expectCopy("a file that a program has mapped", paths[0])

	for range maxWatchedFiles {
		f, err := os.Open(paths[1])
		testkit.Must(t, err)
		var w fileWatch
		w.begin(f)
		t.Cleanup(func() { w.end(); f.Close() })
	}
	expectCopy("one file too many", paths[2])
}

func TestOnlyPagesThatWereHeldDuringTheirReadAreSent(t *testing.T) {
	data := testkit.DataBytes(t, lentFileBytes)
	_, paths := newEqualFiles(t, data, 1)
	for name, read := range map[string]func(*lending) []byte{
		"another buffer": func(l *lending) []byte { return bytes.Clone(l.read(0)) },
		"a part":         func(l *lending) []byte { return l.read(0)[:100] },
		"a second read":  func(l *lending) []byte { l.read(0); return l.read(ReadPiece) },
		"no pipe":        func(l *lending) []byte { l.loan.End(); return l.read(0) },
		"a closed file":  func(l *lending) []byte { defer l.reader.Close(); return l.read(0) },
	} {
		l := newLending(t, paths[0])
		if l.send(read(l), 0) != nil {
			t.Errorf("%s: the client has got pages", name)
		}
	}
}

// Between the check and the sending, a bit changes on the disk, and the kernel is asked to read the file again.
func TestSentPagesAreTheCheckedOnes(t *testing.T) {
	data := testkit.DataBytes(t, lentFileBytes)
	disk, paths := newEqualFiles(t, data, 1)
	l := newLending(t, paths[0])
	l.dropPages()
	checked := l.read(0)
	disk.FlipBit(t, data[:64])
	l.dropPages()
	_, err := io.Copy(io.Discard, l.file)
	testkit.Must(t, err)
	if !bytes.Equal(l.send(checked, 0), data[:ReadPiece]) {
		t.Error("the client has got other bytes")
	}
	l.loan.End()
	testkit.WaitUntil(t, "the disk returns the changed bit", func() bool {
		l.dropPages()
		return !bytes.Equal(l.read(0), checked)
	})
}

func TestAbandonedCallReleasesItsPipe(t *testing.T) {
	data := testkit.DataBytes(t, lentFileBytes)
	_, paths := newEqualFiles(t, data, 1)
	for range 100 {
		l := newLending(t, paths[0])
		l.reader.config.Pages = l.reader.config.Pages.WithLoaded(0, 0)
		var running sync.WaitGroup
		l.reader.config.Guard = func(_ context.Context, _ int64, call func() error) error {
			running.Go(func() { _ = call() })
			return os.ErrDeadlineExceeded
		}
		_, err := l.reader.ReadAt(t.Context(), make([]byte, ReadPiece), 0, 0)
		running.Wait()
		if !errors.Is(err, os.ErrDeadlineExceeded) || loadPipes.Load() != 0 {
			t.Fatalf("%d pipes are open after: %v", loadPipes.Load(), err)
		}
	}
}
