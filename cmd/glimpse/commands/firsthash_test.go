package commands

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testkit"
)

// withUnfinishedHash returns a service that answers the first requests for a disk like a node that still hashes a large
// image. part is in the path of these requests.
func (s testService) withUnfinishedHash(part string, requests int64) testService {
	target, err := url.Parse(s.url)
	testkit.Must(s.t, err)
	var refused atomic.Int64
	node := httputil.NewSingleHostReverseProxy(target)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(r.URL.Path, part) && refused.Add(1) <= requests {
			http.Error(w, "The node first compares the image with its hash.", http.StatusConflict)
			return
		}
		node.ServeHTTP(w, r)
	}))
	s.t.Cleanup(front.Close)
	s.url = front.URL
	return s
}

const waitsForHash = "until a node has read the whole image and has checked its hash"

func TestPullOfRawDiskWaitsForFirstHash(t *testing.T) {
	s, file := startTestNode(t), filepath.Join(t.TempDir(), "disk")
	id := s.pushQcow2("--name one")
	said := captureStderr(t, func() { s.withUnfinishedHash("/raw", 1).user("pull --raw "+id+" "+file, 0) })
	disk, err := os.ReadFile(file)
	testkit.Must(t, err)
	if !strings.Contains(said, waitsForHash) || !strings.HasPrefix(string(disk), strings.Repeat("disk", 256)) {
		t.Errorf("%d bytes after %q", len(disk), said)
	}
}

func TestAttachWaitsForFirstHash(t *testing.T) {
	s := startTestNode(t)
	folder, err := os.MkdirTemp("", "attach") // the path of a socket must be short
	testkit.Must(t, err)
	defer os.RemoveAll(folder)
	c := attachCmd{Image: s.pushQcow2("--name one"), Folder: folder, Endpoint: s.withUnfinishedHash("/disks/", 2).url}
	said := captureStderr(t, func() {
		ctx, stop := context.WithTimeout(t.Context(), testkit.WaitLimit)
		defer stop()
		var out strings.Builder
		_ = c.Run(ctx, stopAfterWrite{&out, stop}) // the command prints its next step when the disk is ready
		if !strings.Contains(out.String(), "nbd.sock") {
			t.Errorf("the command has printed %q", out.String())
		}
	})
	if !strings.Contains(said, waitsForHash) {
		t.Error(said)
	}
}

type stopAfterWrite struct {
	*strings.Builder
	stop func()
}

func (w stopAfterWrite) Write(p []byte) (int, error) {
	defer w.stop()
	return w.Builder.Write(p)
}
