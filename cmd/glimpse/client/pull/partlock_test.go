package pull

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"golang.org/x/sys/unix"
)

func TestDownloadWorksOnFileSystemWithoutLocks(t *testing.T) {
	flock = func(int, int) error { return unix.ENOLCK }
	defer func() { flock = unix.Flock }()
	o := newTestImage(t, 3*chunkSize, 1)
	c, _ := o.config(o.serve(nil))
	out := filepath.Join(t.TempDir(), "image")
	mustBeBusy := func(reason string) {
		t.Helper()
		if _, err := c.DownloadToFile(t.Context(), out); err == nil || !strings.Contains(err.Error(), "remove "+out+".part.lock") {
			t.Errorf("%s: %v", reason, err)
		}
	}
	running, err := openPartFile(out, c)
	testkit.Must(t, err)
	mustBeBusy("beside a running download")
	mustBeBusy("after a refused download")
	running.close()

	const ended = math.MaxInt32 // above the limit of the kernel
	testkit.Must(t, os.WriteFile(out+".part.lock", fmt.Appendln(nil, ended, "another-host"), 0o600))
	mustBeBusy("beside a download of another host")
	host, err := os.Hostname()
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(out+".part.lock", fmt.Appendln(nil, ended, host), 0o600))
	_, err = c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	if files, _ := filepath.Glob(out + "*"); len(files) != 1 || files[0] != out {
		t.Errorf("the download leaves %v", files)
	}
}
