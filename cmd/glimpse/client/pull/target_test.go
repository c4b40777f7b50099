package pull

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// A download replaces or creates the file that a symbolic link names, and keeps the link.
func TestSymlinkTargetIsReplaced(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	for name, l := range map[string]struct{ at, to, file string }{
		"same folder":                           {"link", "file", "file"},
		"another folder":                        {"link", "far/file", "far/file"},
		"absolute link":                         {"link", "/far/file", "far/file"},
		"link to a link":                        {"link", "other", "file"},
		"missing target":                        {"link", "far/none", "far/none"},
		"linked folder":                         {"short/link", "../file", "far/file"},
		"parent of a linked folder":             {"short/../file", "", "far/file"},
		"link to the parent of a linked folder": {"link", "short/../file", "far/file"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			in := func(name string) string { return dir + "/" + name } // not cleaned
			testkit.Must(t, os.MkdirAll(in("far/deep"), 0o700))
			testkit.Must(t, os.Symlink("far/deep", in("short")))
			testkit.Must(t, os.Symlink("file", in("other")))
			for _, file := range []string{"file", "far/file"} {
				testkit.Must(t, os.WriteFile(in(file), []byte("before"), 0o600))
			}
			if l.to != "" {
				to := l.to
				if filepath.IsAbs(to) {
					to = in(to[1:])
				}
				testkit.Must(t, os.Symlink(to, in(l.at)))
			}
			interruptAfterFirstChunk(t, c, in(l.at))
			if _, err := os.Stat(in(l.file) + ".part"); err != nil {
				t.Errorf("the part file is not beside the target: %v", err)
			}
			_, err := c.DownloadToFile(t.Context(), in(l.at))
			testkit.Must(t, err)
			o.checkFile(in(l.file))
			if to, err := os.Readlink(in(l.at)); l.to != "" && (err != nil || !strings.HasSuffix(to, l.to)) {
				t.Errorf("the link was changed to %q, %v", to, err)
			}
			for _, file := range []string{"file", "far/file"} {
				if b, _ := os.ReadFile(in(file)); file != l.file && string(b) != "before" {
					t.Errorf("%s was changed to %d bytes", file, len(b))
				}
			}
		})
	}
}

// interruptAfterFirstChunk interrupts a download after its first chunk.
func interruptAfterFirstChunk(t *testing.T, c Config, out string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c.Streams, c.Progress = 1, func(int64) { cancel() }
	if _, err := c.DownloadToFile(ctx, out); !errors.Is(err, context.Canceled) {
		t.Fatalf("the pull was not interrupted: %v", err)
	}
}

// If the target is not a regular file, the download fails and leaves the target unchanged.
func TestTargetMustBeRegular(t *testing.T) {
	o := newTestImage(t, chunkSize, 1)
	s := o.serve(nil)
	c, _ := o.config(s)
	dir := t.TempDir()
	open, err := os.Create(filepath.Join(dir, "open"))
	testkit.Must(t, err)
	defer open.Close()
	for name, l := range map[string]struct {
		create    func(at string) error
		want      imageapi.Code
		errorText string
	}{
		"folder":               {func(at string) error { return os.Mkdir(at, 0o700) }, imageapi.Usage, "is a folder"},
		"pipe":                 {func(at string) error { return syscall.Mkfifo(at, 0o600) }, imageapi.Usage, "is a pipe and can't be replaced by a file; to write to it, use: glimpse pull IMAGE - >"},
		"link to a device":     {func(at string) error { return os.Symlink("/dev/null", at) }, imageapi.Usage, "is a device"},
		"link to a folder":     {func(at string) error { return os.Symlink(dir, at) }, imageapi.Usage, "is a folder"},
		"link to an open file": {func(at string) error { return os.Symlink(fmt.Sprint("/proc/self/fd/", open.Fd()), at) }, imageapi.Usage, "use - for standard output"},
		"link to itself":       {func(at string) error { return os.Symlink(at, at) }, 0, "too many levels"},
		"link through itself":  {func(at string) error { return os.Symlink(filepath.Base(at)+"/x", at) }, 0, "too many levels"},
	} {
		t.Run(name, func(t *testing.T) {
			at := filepath.Join(dir, name)
			testkit.Must(t, l.create(at))
			before, err := os.Lstat(at)
			testkit.Must(t, err)
			_, err = c.DownloadToFile(t.Context(), at)
			if err == nil || imageapi.CodeOf(err) != l.want || !strings.Contains(err.Error(), l.errorText) {
				t.Errorf("%v", err)
			}
			if after, err := os.Lstat(at); err != nil || after.Mode() != before.Mode() {
				t.Errorf("the mode was changed to %v, %v", after, err)
			}
			if left, _ := filepath.Glob(at + "?*"); len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
	if n := s.sent.Load(); n > 0 {
		t.Errorf("%d bytes were downloaded before the error", n)
	}
}

// The new file and the part file have the same readers as the file that they replace.
func TestReplacedFileKeepsItsMode(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	for _, mode := range []os.FileMode{0o600, 0o640, 0o444} {
		out := filepath.Join(t.TempDir(), "out")
		testkit.Must(t, os.WriteFile(out, []byte("before"), mode))
		interruptAfterFirstChunk(t, c, out)
		if st, err := os.Stat(out + ".part"); err != nil || st.Mode().Perm() != mode|0o600 {
			t.Errorf("%v: the mode of the part file is %v, %v", mode, st.Mode(), err)
		}
		_, err := c.DownloadToFile(t.Context(), out)
		testkit.Must(t, err)
		o.checkFile(out)
		if st, err := os.Stat(out); err != nil || st.Mode().Perm() != mode {
			t.Errorf("%v: the mode of the new file is %v, %v", mode, st.Mode(), err)
		}
	}
}
