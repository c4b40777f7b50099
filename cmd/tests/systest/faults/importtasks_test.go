package faults

import (
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/cmd/tests/systest/nodetest"
)

// "glimpse db remove" queues staged images again, and deletes their data.
func TestRemovalOfTablesReleasesStagedImages(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	a := nodetest.On(t, n.API)
	id := a.Create("staged", "raw")
	a.Stage(id, "0123456789")
	n.Stop()
	if out := testenv.Run(t, nil, testenv.Binary(t), append([]string{"db", "remove", "--yes"}, n.Args()...)...); !strings.Contains(out, "removed") {
		t.Error(out)
	}
	if got := nodetest.CountFiles(t, filepath.Join(n.Dir, "images")); got != 0 {
		t.Errorf("%d files are left", got)
	}
	n.Start()
	if m := a.Show(id); m["status"] != "queued" || m["size"] != nil {
		t.Errorf("got %v", m)
	}
	resp := a.Do(http.MethodDelete, "/v2/images/"+id, nil)
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 204 {
		t.Errorf("delete: %s %v", resp.Status, err)
	}
}
