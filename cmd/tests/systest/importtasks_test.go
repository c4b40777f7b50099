package systest

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// importImage sends an import request, which must be accepted.
func (a api) importImage(id, body string) {
	a.t.Helper()
	if code, text := a.text("POST", "/v2/images/"+id+"/import", body, "Content-Type", "application/json"); code != 202 {
		a.t.Fatalf("import: %d %s", code, text)
	}
}

func (a api) stage(id, data string) {
	a.t.Helper()
	if code, text := a.text("PUT", "/v2/images/"+id+"/stage", data, "Content-Type", "application/octet-stream"); code != 204 {
		a.t.Fatalf("stage: %d %s", code, text)
	}
}

func countFiles(t *testing.T, dir string) (n int) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	testkit.Must(t, err)
	for _, e := range entries {
		if e.Name() != folderMarker {
			n++
		}
	}
	return n
}

// "glimpse db remove" queues staged images again, and deletes their data.
func TestRemovalOfTablesReleasesStagedImages(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a := on(t, n.API)
	id := a.create("staged", "raw")
	a.stage(id, "0123456789")
	n.Stop()
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"db", "remove", "--yes"}, n.Args()...)...); !strings.Contains(out, "removed") {
		t.Error(out)
	}
	if got := countFiles(t, filepath.Join(n.Dir, "images")); got != 0 {
		t.Errorf("%d files are left", got)
	}
	n.Start()
	if m := a.show(id); m["status"] != "queued" || m["size"] != nil {
		t.Errorf("got %v", m)
	}
	resp := a.do(http.MethodDelete, "/v2/images/"+id, nil)
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 204 {
		t.Errorf("delete: %s %v", resp.Status, err)
	}
}
