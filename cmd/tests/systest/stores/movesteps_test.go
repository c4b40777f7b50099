package stores

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The steps are those of "Stores that move" in docs/stores.md.
func TestStepsOfTheManualMoveAStore(t *testing.T) {
	t.Parallel()
	root, data := t.TempDir(), testkit.TempFile(t, testkit.Bytes(5000))
	n := testenv.NewGlimpse(t, "cache.disk.size=0")
	a := nodetest.On(t, n.API)
	restart := func(id, stores string) {
		if n.IsRunning() {
			n.Stop()
		}
		text := "default_store: " + id + "\nstores: {" + strings.ReplaceAll(stores, "ROOT", root) + "}\n"
		n.SetFile(testkit.TempFile(t, []byte(text)))
		n.Start()
	}
	run := func(command string) (string, error) {
		return testenv.TryRun(t, nil, n.Binary(), append(strings.Fields(command), n.Args()...)...)
	}
	expect := func(want int, method, path string) {
		t.Helper()
		if code, text := a.Text(method, path, ""); code != want {
			t.Fatal(method, path, code, text)
		}
	}
	var ids []string
	expectFiles := func(folder string, want int) {
		t.Helper()
		for _, id := range ids {
			a.CheckDownload(id, data)
		}
		if out, err := run("db check"); err != nil || strings.Contains(out, "missing") {
			t.Error(out, err)
		}
		if files, _ := filepath.Glob(root + "/" + folder + "/[0-9a-f]*"); len(files) != want {
			t.Fatalf("want %d files: %q", want, files)
		}
	}
	deleteOne := func() {
		expect(204, "DELETE", "/v2/images/"+ids[0])
		ids = ids[1:]
	}
	restart("first", "first: {type: file, path: ROOT/a}")
	for i := range 4 {
		ids = append(ids, a.Create("image", "raw"))
		a.Upload(ids[i], data)
	}

	restart("old", "old: {type: file, path: ROOT/a}")
	deleteOne()
	expectFiles("a", 3)

	restart("old", "old: {type: file, path: ROOT/b}")
	expect(503, "GET", "/v2/images/"+ids[0]+"/file")
	if out, err := run("doctor"); err == nil || !strings.Contains(out+err.Error(), `["`+root+`/a"]`) {
		t.Error(out, err)
	}
	deleteOne()
	restart("old", "old: {type: file, path: ROOT/b, former_paths: [ROOT/a]}")
	_, err := run("service run reaper")
	testkit.Must(t, err)
	expectFiles("a", 2)

	n.Stop()
	testkit.Must(t, errors.Join(os.Rename(root+"/a", root+"/c"), os.Symlink(root+"/c", root+"/a")))
	const old, next = "old: {type: file, path: ROOT/c, former_paths: [ROOT/a]}", "new: {type: file, path: ROOT/d}"
	restart("old", old)
	deleteOne()
	expectFiles("c", 1)

	restart("new", old+", "+next)
	_, err = run("store copy --all --from old --to new")
	testkit.Must(t, err)
	expect(204, "DELETE", "/v2/stores/old/"+ids[0])
	restart("new", next)
	expectFiles("c", 0)
}
