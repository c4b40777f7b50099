package cluster

import (
	"database/sql"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Each node has a new data folder, as in a container.
func TestSuccessorDeletesAfterStopOrClaim(t *testing.T) {
	t.Parallel()
	sets := []string{
		"registry.url=sqlite:" + filepath.Join(t.TempDir(), "registry.db"), "stores.main.path=" + t.TempDir(), "stores.main.shared=true",
	}
	run := func(n *testenv.Node, args ...string) string {
		return testenv.Run(t, nil, testenv.Binary(t), append(args, n.Args()...)...)
	}
	elsewhere := testenv.NewGlimpse(t, sets...)
	run(elsewhere, "db", "sync")
	run(elsewhere, "store", "check")
	run(elsewhere, "store", "clean")
	testenv.Glimpse(t, sets...).Stop()

	n := testenv.Glimpse(t, sets...)
	testkit.Must(t, nodetest.RunService(t, n, "reaper"))
	if out := run(elsewhere, "db", "check"); strings.Contains(out, "No stored data is deleted") {
		t.Errorf("db check without a pause: %s", out)
	}
	n.Kill()

	n = testenv.Glimpse(t, sets...)
	advisesSafely := func(text string) bool {
		return strings.Contains(text, "Copies of the database") &&
			strings.Contains(text, "with another database, run: glimpse db claim")
	}
	if err := nodetest.RunService(t, n, "reaper"); err == nil || !advisesSafely(err.Error()) {
		t.Errorf("the reaper after a crash: %v", err)
	}
	if out := run(elsewhere, "db", "check"); !advisesSafely(out) {
		t.Errorf("db check during the pause: %s", out)
	}
	run(elsewhere, "db", "claim")
	testkit.Must(t, nodetest.RunService(t, n, "reaper"))
}

// storeImage uploads an image to a node whose store is in the folder, and returns the file of the image.
func storeImage(t *testing.T, n *testenv.Node, folder string) string {
	t.Helper()
	a, data := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, data, 1000)
	id := a.Create("image", "raw")
	a.Upload(id, data)
	return filepath.Join(folder, id)
}

// deletesData deletes the image of a file, and reports whether the file is gone.
func deletesData(t *testing.T, n *testenv.Node, file string) bool {
	t.Helper()
	if code, body := nodetest.On(t, n.API).Text("DELETE", "/v2/images/"+filepath.Base(file), ""); code != 204 {
		t.Fatalf("%d %s", code, body)
	}
	for _, service := range []string{"scrubber", "reaper"} {
		_ = nodetest.RunService(t, n, service) // they refuse on a copy
	}
	_, err := os.Stat(file)
	return errors.Is(err, fs.ErrNotExist)
}

func TestCopyKeepsDataOfOriginalUntilClaim(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"of a Glance", "from a stop", "on a cloned machine"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			folder := t.TempDir()
			sets := []string{"stores.main.path=" + folder, "stores.main.shared=true", "api.delayed_delete=true"}
			original, other := testenv.Glimpse(t, sets...), testenv.NewGlimpse(t, sets...)
			file := storeImage(t, original, folder)
			if kind == "from a stop" {
				original.Stop()
			}
			db, err := sql.Open("sqlite", filepath.Join(original.Dir, "registry.db")+"?_pragma=busy_timeout(120000)")
			testkit.Must(t, err)
			_, err = db.Exec("VACUUM INTO ?", filepath.Join(other.Dir, "registry.db"))
			testkit.Must(t, errors.Join(err, db.Close()))
			switch kind {
			case "of a Glance":
				testenv.Run(t, nil, testenv.Binary(t), append([]string{"db", "remove", "--yes"}, other.Args()...)...)
			case "on a cloned machine":
				id, err := os.ReadFile(filepath.Join(original.Dir, "node-id"))
				testkit.Must(t, errors.Join(err, os.WriteFile(filepath.Join(other.Dir, "node-id"), id, 0o600)))
			}
			other.Start()
			if deletesData(t, other, file) {
				t.Fatal("the copy has deleted the data of the original")
			}
			testkit.WaitUntil(t, "the status asks for the claim", func() bool {
				return nodetest.AsksForClaim(t, other)
			})
			other.Claim()
			nodetest.WaitUntilGone(t, file) // the scrubber's own next run is minutes away
		})
	}
}

// The node has the default settings of make run and of the container.
func TestRestartsNeedNoClaim(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t)
	for _, stop := range []func(){n.Kill, n.Stop, n.Kill} {
		file := storeImage(t, n, filepath.Join(n.Dir, "images"))
		stop()
		if n.Start(); !deletesData(t, n, file) {
			t.Fatal("the node deletes nothing after its restart")
		}
	}
}
