package nodetest

import (
	"bytes"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

// CompareStreams returns an error if the streams differ.
func CompareStreams(a, b io.Reader) error {
	x, y := make([]byte, 1<<20), make([]byte, 1<<20)
	for at := int64(0); ; {
		n, err := io.ReadFull(a, x)
		k, kerr := io.ReadFull(b, y)
		if !bytes.Equal(x[:n], y[:k]) {
			return fmt.Errorf("wrong data within 1 MiB of offset %d", at)
		}
		at += int64(n)
		if err != nil || kerr != nil {
			if exitStatus(err) && exitStatus(kerr) {
				return nil
			}
			return fmt.Errorf("after %d bytes: %w, %w", at, err, kerr)
		}
	}
}

func exitStatus(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

// SHA512 returns the hash of a file, as the record of an image has it.
func SHA512(t *testing.T, file string) string {
	t.Helper()
	f, err := os.Open(file)
	testkit.Must(t, err)
	defer f.Close()
	h := sha512.New()
	_, err = io.Copy(h, f)
	testkit.Must(t, err)
	return hex.EncodeToString(h.Sum(nil))
}

// WalkFolder visits the entries of a folder that a running node uses. It omits the probes, which the node writes and removes
// every few seconds, and tolerates entries that disappear.
func WalkFolder(t *testing.T, folder string, visit func(path string, d fs.DirEntry) error) {
	t.Helper()
	testkit.Must(t, filepath.WalkDir(folder, func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Name() != ".probe" && d.Name() != ".tmp-probe" {
			err = visit(path, d)
		}
		if path != folder && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}))
}

// FindFiles returns the files of WalkFolder whose names match.
func FindFiles(t *testing.T, folder string, matches func(name string) bool) (paths []string) {
	t.Helper()
	WalkFolder(t, folder, func(path string, d fs.DirEntry) error {
		if !d.IsDir() && matches(d.Name()) {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

// StoredFile returns the file of an image in the node's store. Its name begins with the id of the image.
func StoredFile(t *testing.T, folder, id string) string {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(folder, id+"*"))
	if err != nil || len(found) != 1 {
		t.Fatalf("image %s has the files %v: %v", id, found, err)
	}
	return found[0]
}

// FilesIn lists all files in a folder, except for the marker of a file store.
func FilesIn(folder string) func(*testing.T) []string {
	return func(t *testing.T) []string {
		t.Helper()
		return FindFiles(t, folder, func(name string) bool { return name != FolderMarker })
	}
}

// WriteSparse writes a file with data in every third part. It returns the number of data bytes.
func WriteSparse(t *testing.T, file string, size int64) (data int64) {
	t.Helper()
	f, err := os.Create(file)
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, f.Truncate(size))
	b := make([]byte, 5<<20)
	for off := int64(0); off < size; off += 15 << 20 {
		b := b[:min(int64(len(b)), size-off)]
		_, err := testkit.Data(t).Read(b)
		testkit.Must(t, err)
		_, err = f.WriteAt(b, off)
		testkit.Must(t, err)
		data += int64(len(b))
	}
	return data
}

// CheckEqualFiles fails the test if the files differ.
func CheckEqualFiles(t *testing.T, want, got string) {
	t.Helper()
	a, err := os.Open(want)
	testkit.Must(t, err)
	defer a.Close()
	b, err := os.Open(got)
	testkit.Must(t, err)
	defer b.Close()
	testkit.Must(t, CompareStreams(a, b))
}

// FileSize returns the size of a file.
func FileSize(t *testing.T, file string) int64 {
	t.Helper()
	st, err := os.Stat(file)
	testkit.Must(t, err)
	return st.Size()
}

// WriteRandom writes n bytes without chunks of zeros.
func WriteRandom(t *testing.T, file string, n int64) {
	t.Helper()
	f, err := os.Create(file)
	testkit.Must(t, err)
	_, err = io.CopyN(f, testkit.Data(t), n)
	testkit.Must(t, err)
	testkit.Must(t, f.Close())
}

// CountFiles returns the number of entries in a folder, without the marker of a file store.
func CountFiles(t *testing.T, dir string) (n int) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, e := range entries {
		if e.Name() != FolderMarker {
			n++
		}
	}
	return n
}

// FolderMarker is the file that identifies the folder of a file store.
const FolderMarker = ".glimpse-shared"
