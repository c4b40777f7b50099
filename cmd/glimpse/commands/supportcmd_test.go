package commands

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestSupportArchiveHasOneFolder(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := `{"../log.txt": "x"}`
		if r.URL.Path == "/cluster" {
			answer = `{"nodes": [{"id": "a", "name": ".."}]}`
		}
		_, _ = io.WriteString(w, answer)
	}))
	defer node.Close()
	archive := filepath.Join(t.TempDir(), "x.tar.gz")
	if code, _, errs := runCommand("support", archive, "--set", "listen.ops="+strings.TrimPrefix(node.URL, "http://")); code != 0 {
		t.Fatal(errs)
	}
	f, err := os.Open(archive)
	testkit.Must(t, err)
	defer f.Close()
	zip, err := gzip.NewReader(f)
	testkit.Must(t, err)
	files := tar.NewReader(zip)
	for count := 0; ; count++ {
		h, err := files.Next()
		if errors.Is(err, io.EOF) && count == 1 {
			return
		}
		testkit.Must(t, err)
		if !strings.HasPrefix(h.Name, "glimpse-support-") {
			t.Errorf("the archive contains %s", h.Name)
		}
	}
}
