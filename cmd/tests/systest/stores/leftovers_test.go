package stores

import (
	"database/sql"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestDeletedImagesLeaveNothing(t *testing.T) { checkNothingLeft(t, 200) }

// checkNothingLeft uploads and deletes images of all kinds, and runs the services that clean up, once
// for up to 1000 images. Then the node must have as many rows, files and folders as before.
func checkNothingLeft(t *testing.T, images int) {
	t.Parallel()
	n := testenv.Glimpse(t, "stores.main.cache=on", "api.user_storage_quota=1TiB", "cache.warm=[{tag: warm}]")
	run := func(args ...string) {
		t.Helper()
		testenv.Run(t, nil, testenv.Binary(t), append(args, n.Args()...)...)
	}
	clean := func() {
		t.Helper()
		finishService(t, n, "reaper")
		finishService(t, n, "cache-reports")
	}
	run("service", "run")
	run("service", "pause", "cache-queue") // it would read some images while they are deleted
	rows, files := countRows(t, n), listFiles(t, n.Dir)

	a := nodetest.On(t, n.API)
	checkConsistency(t, a, n)
	for first := 0; first < images; first += 1000 {
		useAndDeleteImages(a, first, min(first+1000, images))
		clean()
	}
	db := openRegistry(t, n)
	defer db.Close()
	_, err := db.ExecContext(t.Context(), "UPDATE tasks SET expires_at = created_at") // as if days had passed
	testkit.Must(t, err)
	for pass := 1; ; pass++ {
		// A name rests for a day if the deletion has met a running import or the reaper.
		aged, err := db.ExecContext(t.Context(), "UPDATE glimpse_names SET blocked_until = 1 WHERE state = 'resting'")
		testkit.Must(t, err)
		if resting, err := aged.RowsAffected(); err != nil || resting > int64(images/8) {
			t.Errorf("%d names rest, but only each eighth image had an import: %v", resting, err)
		} else {
			t.Logf("%d names rest", resting)
		}
		run("db", "purge", "--age", "0s", "--images")
		more := cmp.Diff(rows, countRows(t, n)) + cmp.Diff(files, listFiles(t, n.Dir))
		if more == "" {
			return
		}
		if pass == 3 { // data that the cache was still writing needs a second pass
			t.Fatalf("rows by table, files and folders:\n%.5000s", more)
		}
		clean()
	}
}

// checkConsistency checks that glimpse db check finds the missing file of an image.
func checkConsistency(t *testing.T, a nodetest.API, n *testenv.Node) {
	t.Helper()
	check := append([]string{"db", "check"}, n.Args()...)
	id := a.Create("checked", "raw")
	if code, text := a.Text("PUT", "/v2/images/"+id+"/file", "data", "Content-Type", "application/octet-stream"); code != 204 {
		t.Fatal(code, text)
	}
	if out := testenv.Run(t, nil, testenv.Binary(t), check...); !strings.Contains(out, "1 locations checked, 0 problems") {
		t.Error(out)
	}
	testkit.Must(t, os.Remove(nodetest.StoredFile(t, filepath.Join(n.Dir, "images"), id)))
	if out, err := testenv.TryRun(t, nil, testenv.Binary(t), check...); err == nil || !strings.Contains(out, "the data of an image is missing") || !strings.Contains(out, id) {
		t.Errorf("%v\n%s", err, out)
	}
	if code, text := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Error(code, text)
	}
}

// useAndDeleteImages works with several images at the same time.
func useAndDeleteImages(a nodetest.API, first, end int) {
	todo := make(chan int)
	var workers sync.WaitGroup
	for range 4 {
		workers.Go(func() {
			for i := range todo {
				useAndDeleteImage(a, i)
			}
		})
	}
	for i := first; i < end; i++ {
		todo <- i
	}
	close(todo)
	workers.Wait()
}

// useAndDeleteImage creates an image, changes it in a way that depends on i, and deletes it.
func useAndDeleteImage(a nodetest.API, i int) {
	a.T.Helper()
	id, data := a.Create(fmt.Sprint("image ", i), "raw"), strings.Repeat(fmt.Sprintln("data", i/2), 2000) // two images have the same data
	want := func(code int, method, path, body string, headers ...string) {
		a.T.Helper()
		if got, text := a.Text(method, "/v2/"+path, body, headers...); got != code {
			a.T.Errorf("%s %s: %d %s", method, path, got, text)
		}
	}
	switch i % 8 {
	case 0: // no data
	case 1:
		a.Stage(id, data)
	case 2:
		a.Stage(id, data)
		a.ImportImage(id, `{"method": {"name": "glance-direct"}}`)
	case 3:
		want(200, "PATCH", "images/"+id, `[{"op": "add", "path": "/color", "value": "red"}, {"op": "add", "path": "/tags", "value": ["warm"]}, {"op": "replace", "path": "/visibility", "value": "shared"}]`,
			"Content-Type", "application/openstack-images-v2.1-json-patch")
		want(200, "POST", "images/"+id+"/members", `{"member": "other"}`, "Content-Type", "application/json")
		fallthrough
	default:
		want(204, "PUT", "images/"+id+"/file", data, "Content-Type", "application/octet-stream")
		want(200, "GET", "images/"+id+"/file", "")
		want(202, "PUT", "cache/"+id, "")
	}
	want(204, "DELETE", "images/"+id, "")
}

func openRegistry(t *testing.T, n *testenv.Node) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(n.Dir, "registry.db")+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	return db
}

// countRows returns the number of rows in each table.
func countRows(t *testing.T, n *testenv.Node) map[string]int {
	t.Helper()
	db := openRegistry(t, n)
	defer db.Close()
	rows, err := db.QueryContext(t.Context(), "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%'")
	testkit.Must(t, err)
	defer rows.Close()
	count := map[string]int{}
	for rows.Next() {
		var table string
		testkit.Must(t, rows.Scan(&table))
		count[table] = 0
	}
	testkit.Must(t, rows.Err())
	for table := range count {
		var c int
		testkit.Must(t, db.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM "+table).Scan(&c))
		count[table] = c
	}
	return count
}

// boundedPath is one of the 256 folders of the disk cache, its file of uses, or a file of the history. Their numbers
// have limits of their own.
var boundedPath = regexp.MustCompile(`^/cache/uses$|^/cache/[0-9a-f]{2}$|^/history/`)

// listFiles returns the paths of all files and folders in dir, one a line. SQLite removes its own
// temporary files when the last process closes the database.
func listFiles(t *testing.T, dir string) string {
	t.Helper()
	var all []string
	nodetest.WalkFolder(t, dir, func(path string, _ fs.DirEntry) error {
		path = strings.TrimPrefix(path, dir)
		if !boundedPath.MatchString(path) && !strings.HasSuffix(path, "-wal") && !strings.HasSuffix(path, "-shm") {
			all = append(all, path)
		}
		return nil
	})
	return strings.Join(all, "\n")
}
