package node

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"uuid"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/services/auditing"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestStoresOfTrialKeepData(t *testing.T) {
	folder, id := t.TempDir(), uuid.New().String()
	file := filepath.Join(folder, id)
	testkit.Must(t, os.WriteFile(file, []byte("data"), 0o600))
	n := startNode(t, discardLog(), "trial=true", "stores.main.type=file", "stores.main.path="+folder, "import.glance_urls=[http://127.0.0.1:1]")
	at := image.LocationIn("main", secret.Text("file://"+file))
	at.Status = "active"
	_, err := n.db.Images.Create(t.Context(), image.Image{ID: id, Status: image.Active, Visibility: image.Public, Locations: []image.Location{at}})
	testkit.Must(t, err)

	q, err := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+n.api.Addr().String()+"/v2/images/"+id, nil)
	testkit.Must(t, err)
	resp, err := http.DefaultClient.Do(q)
	testkit.Must(t, err)
	if resp.Body.Close(); resp.StatusCode != http.StatusNoContent {
		t.Errorf("DELETE: %s", resp.Status)
	}
	for _, name := range []string{"reaper", "scrubber", "sweeper"} {
		testkit.Must(t, n.runner.RunNow(t.Context(), name))
	}
	if err := n.stores.All()[0].Backend.Delete(t.Context(), backends.NewLocator("file://"+file)); !errors.Is(err, backends.ErrKept) {
		t.Errorf("a caller that does not ask the database: %v", err)
	}
	if _, err := os.Stat(file); err != nil {
		t.Error(err)
	}
	if client, err := glanceClient(n.Node); client != nil || err != nil {
		t.Errorf("the node can forward requests to a Glance: %v", err)
	}
	if _, page := n.get("ops/status.json"); !strings.Contains(page, "this node is a trial") {
		t.Errorf("the status page does not say so: %s", page)
	}
}

// The cache of the trial has correct copies of both images.
func TestTrialRepairsNothing(t *testing.T) {
	folder := t.TempDir()
	n := startNode(t, discardLog(), "trial=true", "stores.main.type=file", "stores.main.path="+folder, "stores.main.cache=on",
		"audit.store_period=1ms")
	fileOf := func(data string) string {
		id := n.upload(data)
		n.request("GET", "/v2/images/"+id+"/file", "", "", 200)
		files, err := filepath.Glob(filepath.Join(folder, id+"*"))
		testkit.Must(t, err)
		return files[0]
	}
	testkit.Must(t, n.runner.Pause(t.Context(), "store-auditor"))
	deleted, damaged := fileOf("the original deletes this image"), fileOf("a disk damages this image")
	info, err := os.Stat(damaged)
	testkit.Must(t, err)
	testkit.Must(t, errors.Join(os.Remove(deleted), os.WriteFile(damaged, []byte("a disk DAMAGES this image"), 0o600),
		os.Chtimes(damaged, info.ModTime(), info.ModTime())))

	testkit.Must(t, n.runner.Resume(t.Context(), "store-auditor"))
	auditor := n.storeAuditor.running.Load()
	testkit.WaitUntil(t, "both images are audited", func() bool {
		testkit.Must(t, n.runner.RunNow(t.Context(), "store-auditor"))
		return auditor.Damaged()+auditor.Count(auditing.Repaired) >= 2
	})
	if files, err := filepath.Glob(filepath.Join(folder, "*-*-*-*-*")); err != nil || !slices.Equal(files, []string{damaged}) {
		t.Errorf("the store has the files %q: %v", files, err)
	}
}

func TestNodeInFrontOfGlanceCannotBeATrial(t *testing.T) {
	_, err := config.Load("", nil, []string{"trial=true", "registry.url=http://127.0.0.1:1"})
	if err == nil || !strings.Contains(err.Error(), "trial") {
		t.Error(err)
	}
}
