package pull

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// Another user who can write to the folder must not redirect a download by a link or a pipe.
func TestPartFileMustBeRegular(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	dir := t.TempDir()
	victim := filepath.Join(dir, "victim")
	testkit.Must(t, os.WriteFile(victim, []byte("data"), 0o600))
	missing := filepath.Join(dir, "missing")
	for name, create := range map[string]func(at string) error{
		"link":     func(at string) error { return os.Symlink(victim, at) },
		"dangling": func(at string) error { return os.Symlink(missing, at) },
		"pipe":     func(at string) error { return syscall.Mkfifo(at, 0o600) },
	} {
		t.Run(name, func(t *testing.T) {
			out := filepath.Join(dir, name)
			testkit.Must(t, create(out+".part"))
			if _, err := c.DownloadToFile(t.Context(), out); err == nil || name == "pipe" && imageapi.CodeOf(err) != imageapi.Usage {
				t.Errorf("the download used a part file that is not a regular file: %v", err)
			}
			if _, err := os.Stat(missing); err == nil {
				t.Error("the download created the target of the link")
			}
			if b, err := os.ReadFile(victim); err != nil || string(b) != "data" {
				t.Errorf("the download changed the target of the link: %d bytes, %v", len(b), err)
			}
		})
	}
}

// A download may open the part file of another download just before that one finishes. It
// then holds the finished file.
func TestFinishedFileIsNotTruncated(t *testing.T) {
	out := filepath.Join(t.TempDir(), "image")
	testkit.Must(t, os.WriteFile(out+".part", []byte("whole"), 0o600))
	f, err := os.OpenFile(out+".part", os.O_RDWR, 0)
	testkit.Must(t, err)
	p := &partFile{file: f, target: out}
	defer p.close()
	testkit.Must(t, p.checkIdentity())
	testkit.Must(t, os.Rename(out+".part", out))
	if err := p.checkIdentity(); err == nil {
		t.Error("checkIdentity accepts a renamed file")
	}
	testkit.Must(t, os.WriteFile(out+".part", nil, 0o600))
	if err := p.checkIdentity(); err == nil || imageapi.CodeOf(err) != 0 {
		t.Errorf("with a new part file: %v", err)
	}
}

func TestFailedSyncDeletesPartFile(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	for name, end := range map[string]func(*partFile) error{
		"complete":    (*partFile).commit,
		"interrupted": func(*partFile) error { return syscall.EIO },
	} {
		t.Run(name, func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "image")
			p, err := openPartFile(out, c)
			testkit.Must(t, err)
			p.syncs.Go(func() error { return syscall.EIO })
			if err := end(p); !errors.Is(err, syscall.EIO) {
				t.Errorf("error %v, want that of the sync", err)
			}
			p.close()
			left, err := filepath.Glob(out + "*")
			testkit.Must(t, err)
			if len(left) > 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// The sizes are those of a large download, in which syncs run beside writes.
func TestSyncsRunDuringDownload(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	out := filepath.Join(t.TempDir(), "image")
	p, err := openPartFile(out, c)
	testkit.Must(t, err)
	defer p.close()
	for range 4 * maxUnsynced / syncInterval {
		testkit.Must(t, p.writeSparse(o.data, 0))
		p.countWritten(syncInterval)
	}
	testkit.Must(t, p.commit())
	o.checkFile(out)
}
