package push

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"

	"golang.org/x/sys/unix"
)

// newSourceFile returns a file with data and then a hole, opened for writing and for reading.
func newSourceFile(t *testing.T) (writer, reader *os.File) {
	t.Helper()
	writer, err := os.Create(filepath.Join(t.TempDir(), "disk"))
	testkit.Must(t, err)
	_, err = writer.Write(bytes.Repeat([]byte("data"), 1024))
	testkit.Must(t, errors.Join(err, writer.Truncate(1<<20), os.Chtimes(writer.Name(), time.Time{}, time.Unix(1, 0))))
	reader, err = os.Open(writer.Name())
	testkit.Must(t, err)
	t.Cleanup(func() { writer.Close(); reader.Close() })
	return writer, reader
}

func TestFileThatChangesLeavesNoImage(t *testing.T) {
	write := func(off int64) func(*os.File) error {
		return func(f *os.File) error { _, err := f.WriteAt([]byte("new"), off); return err }
	}
	for name, c := range map[string]struct {
		do      func(*os.File) error
		changes bool
	}{
		"append":      {write(1 << 20), true},
		"overwrite":   {write(0), true},
		"fill a hole": {write(1 << 19), true},
		"truncate":    {func(f *os.File) error { return f.Truncate(10) }, true},
		"overwrite, and restore the time": {func(f *os.File) error {
			time.Sleep(20 * time.Millisecond) // the kernel's clock for files is coarse
			return errors.Join(write(0)(f), os.Chtimes(f.Name(), time.Time{}, time.Unix(1, 0)))
		}, true},
		"chmod":  {func(f *os.File) error { return f.Chmod(0o400) }, false},
		"link":   {func(f *os.File) error { return os.Link(f.Name(), f.Name()+"2") }, false},
		"rename": {func(f *os.File) error { return os.Rename(f.Name(), f.Name()+"2") }, false},
		"remove": {func(f *os.File) error { return os.Remove(f.Name()) }, false},
		"touch":  {func(f *os.File) error { return os.Chtimes(f.Name(), time.Time{}, time.Now()) }, false},
	} {
		for _, isInput := range []bool{false, true} {
			t.Run(fmt.Sprint(name, isInput), func(t *testing.T) {
				writer, reader := newSourceFile(t)
				s := newService(t, nil, func(b []byte) []byte {
					if err := c.do(writer); err != nil {
						t.Error(err)
					}
					return b
				})
				p := s.newPush(t, nil, true)
				if isInput {
					_, _ = reader.Seek(1, io.SeekStart)
				}
				var err error
				p.Source, err = Watch(reader, "disk")
				testkit.Must(t, err)
				p.Stream = reader
				if !isInput {
					p.Stream, p.File, p.Size = nil, p.Source, p.Source.Size()
				}
				_, _, err = p.Run(t.Context())
				isRefused := imageapi.CodeOf(err) == imageapi.WrongData && strings.Contains(err.Error(), "has changed")
				if (err != nil) != c.changes || isRefused != c.changes || c.changes != (len(s.remainingImages()) == 0) {
					t.Errorf("%v, remaining %v", err, s.remainingImages())
				}
			})
		}
	}
}

func TestGrowingFileNeverBecomesActive(t *testing.T) {
	writer, reader := newSourceFile(t)
	s := newService(t, nil, bytes.Clone)
	s.create = func(http.ResponseWriter, *http.Request, int) bool { return writer.Truncate(2<<20) != nil }
	p := s.newPush(t, nil, false)
	p.Source, _ = Watch(reader, "disk")
	p.File, p.Size = p.Source, p.Source.Size()
	_, _, err := p.Run(t.Context())
	s.Close() // waits for open requests
	if imageapi.CodeOf(err) != imageapi.WrongData || len(s.data) != 0 {
		t.Errorf("%v, %d images got data", err, len(s.data))
	}
}

// The tag of --if-changed would name another file than the image has.
func TestFileThatChangesAfterItsHashLeavesNoImage(t *testing.T) {
	writer, reader := newSourceFile(t)
	s := newService(t, nil, bytes.Clone)
	s.Config.Handler.(*http.ServeMux).HandleFunc("GET /v2/images", func(w http.ResponseWriter, _ *http.Request) {
		_, _ = writer.WriteAt([]byte("new"), 0)
		fmt.Fprint(w, `{"images": []}`)
	})
	r := Request{Config: s.newPush(t, nil, false), IfChanged: true, BeginStep: func(string, int64) {}}
	r.Source, _ = Watch(reader, "disk")
	r.File, r.Size = r.Source, r.Source.Size()
	if _, err := r.Do(t.Context()); !strings.Contains(fmt.Sprint(err), "has changed") || len(s.remainingImages()) != 0 {
		t.Errorf("%v, remaining %v", err, s.remainingImages())
	}
}

func TestOnlyWriteLockOfQemuRefusesFile(t *testing.T) {
	for name, c := range map[string]struct {
		locks   [][2]int64 // start and length
		refuses bool
	}{
		"disk of a guest":             {[][2]int64{{100, 2}, {103, 1}, {201, 1}}, true},
		"backing file":                {[][2]int64{{100, 1}, {201, 1}, {203, 1}}, false},
		"reader that locks the whole": {[][2]int64{{0, 0}}, false},
	} {
		writer, reader := newSourceFile(t)
		for _, l := range c.locks {
			lock := unix.Flock_t{Type: unix.F_RDLCK, Start: l[0], Len: l[1]}
			testkit.Must(t, unix.FcntlFlock(writer.Fd(), unix.F_OFD_SETLK, &lock))
		}
		if _, err := Watch(reader, "disk"); (err != nil) != c.refuses {
			t.Errorf("%s: %v", name, err)
		}
	}
}
