package pull

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// refuseCalls imitates a file system that answers each chmod and each sync with an error.
func refuseCalls(t *testing.T, ofChmod, ofSync error) {
	t.Cleanup(func() { chmod, fsync = (*os.File).Chmod, (*os.File).Sync })
	chmod = func(*os.File, os.FileMode) error { return ofChmod }
	fsync = func(*os.File) error { return ofSync }
}

func TestDownloadWorksWithoutChmodAndSync(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	for refusal, ofSync := range map[error]error{syscall.EPERM: syscall.EINVAL, syscall.EOPNOTSUPP: syscall.ENOSYS} {
		refuseCalls(t, refusal, ofSync)
		for _, mode := range []os.FileMode{0o777, 0o600} {
			out := filepath.Join(t.TempDir(), "out")
			testkit.Must(t, errors.Join(os.WriteFile(out, []byte("before"), mode), os.Chmod(out, mode)))
			_, err := c.DownloadToFile(t.Context(), out)
			testkit.Must(t, err)
			o.checkFile(out)
			if st, err := os.Stat(out); err != nil || st.Mode().Perm()&^mode != 0 {
				t.Errorf("%v: the mode of the new file is %v, %v", mode, st.Mode(), err)
			}
		}
	}
	refuseCalls(t, nil, syscall.EIO)
	if _, err := c.DownloadToFile(t.Context(), filepath.Join(t.TempDir(), "out")); !errors.Is(err, syscall.EIO) {
		t.Errorf("a failed sync gives %v", err)
	}
}

func TestPrivateFileStaysPrivateWithoutChmod(t *testing.T) {
	o := newTestImage(t, 3*chunkSize, 1)
	s := o.serve(nil)
	c, _ := o.config(s)
	out := filepath.Join(t.TempDir(), "out")
	testkit.Must(t, os.WriteFile(out, []byte("before"), 0o600))
	testkit.Must(t, errors.Join(os.WriteFile(out+".part", nil, 0o644), os.Chmod(out+".part", 0o644)))
	refuseCalls(t, syscall.EPERM, nil)
	if _, err := c.DownloadToFile(t.Context(), out); !errors.Is(err, syscall.EPERM) || s.sent.Load() > 0 {
		t.Errorf("%v after %d bytes", err, s.sent.Load())
	}
}
