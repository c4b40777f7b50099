package stores

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// The store commands work beside a running node. A copy saves an image after the loss of its
// first store, and the nodes restore what verify misses. verify also finds a flipped bit.
func TestStoreCommands(t *testing.T) {
	t.Parallel()
	first, second := t.TempDir(), t.TempDir()
	n := testenv.Glimpse(t, "stores.main.path="+first, "stores.second.type=file", "stores.second.path="+second, "audit.store_rate=0")
	c, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 9<<20+5)
	id := c.Create("copied", "raw")
	c.Upload(id, file)
	store := func(args ...string) (string, error) {
		return testenv.TryRun(t, nil, testenv.Binary(t), append(append([]string{"store"}, args...), n.Args()...)...)
	}
	check := func(want string, args ...string) {
		t.Helper()
		out, err := store(args...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("store %v: %v\n%s", args, err, out)
		}
	}
	check("writable", "list")
	check("written, read, deleted", "check")
	check("1 copied, 0 already in the store, 0 failed", "copy", "--all", "--to", "second")
	check("0 copied, 1 already in the store, 0 failed", "copy", "--all", "--to", "second")
	check("1 images read, 0 damaged", "verify", "second")
	if left := nodetest.FilesIn(first)(t); len(left) != 1 {
		t.Errorf("remaining in the first store: %v", left)
	}

	n.Stop()
	testkit.Must(t, os.Remove(nodetest.FilesIn(first)(t)[0]))
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache")))
	// A download makes the node restore the file at once, so the command runs first.
	if out, err := store("verify", "main"); err == nil || !strings.Contains(out+err.Error(), id+": is not in the store") {
		t.Errorf("a lost file is not found: %v\n%s", err, out)
	}
	n.Start()
	c.CheckDownload(id, file) // from the second store
	finishService(t, n, "store-auditor")
	check("1 images read, 0 damaged", "verify", "main", id)

	n.Stop() // the node would repair the following damage at a random time
	copies, err := filepath.Glob(filepath.Join(second, id+"*"))
	if err != nil || len(copies) != 1 {
		t.Fatalf("%v, %v", copies, err)
	}
	testkit.Must(t, faulttest.FlipBit(copies[0], 5<<20, 1))
	out, err := store("verify", "second")
	if err == nil || !strings.Contains(out+err.Error(), id+": chunks [1] differ from the manifest") {
		t.Errorf("a flipped bit is not found: %v\n%s", err, out)
	}
	if strings.Contains(out, second) {
		t.Errorf("a location is printed: %s", out)
	}

	check("one image was read", "check", "second", "--set", "stores.second.read_only=true")
	testkit.Must(t, os.Remove(copies[0]))
	if out, err := store("check", "second", "--set", "stores.second.read_only=true"); err == nil {
		t.Errorf("a store with a missing image is reported as correct: %s", out)
	}
	testkit.Must(t, os.Rename(first, first+".unmounted"))
	if out, err := store("verify", "main"); err == nil || !strings.Contains(out+err.Error(), "0 images read, 0 damaged, 2 could not be read") {
		t.Errorf("an unavailable store: %v\n%s", err, out)
	}
}
