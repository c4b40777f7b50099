//go:build servers

package systest

import (
	"bytes"
	"database/sql"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// releaseWithoutCopyJobs is 0.4.0. Its nodes record no stores, and work for no other zone.
const releaseWithoutCopyJobs = "f6c6250a"

const copyToEast = `{"method": {"name": "copy-image"}, "stores": ["east"]}`

// mixedSites has one node at the centre and one at the site east. Both nodes know the stores main and east.
type mixedSites struct {
	t                *testing.T
	centre, east     *testenv.Node
	mainDir, eastDir string
	db               *sql.DB
	old              string // the binary of the release
	file             string // the data of all images
}

// newMixedSites starts no node.
func newMixedSites(t *testing.T) *mixedSites {
	t.Helper()
	dsn := testenv.MariaDB(t)
	s := &mixedSites{t: t, mainDir: t.TempDir(), eastDir: t.TempDir(), db: database(t, dsn), file: filepath.Join(t.TempDir(), "image")}
	s.old = testenv.BuildRelease(t, releaseWithoutCopyJobs).Binary
	random(t, s.file, 5<<20)
	newNode := func(zone string) *testenv.Node {
		return testenv.NewGlimpse(t, append(testenv.MemberSettings(t, zone, dsn, "", s.mainDir), "node.zone="+zone, "stores.main.zone=centre",
			"stores.east.type=file", "stores.east.path="+s.eastDir, "stores.east.shared=true", "stores.east.zone=east")...)
	}
	s.centre, s.east = newNode("centre"), newNode("east")
	return s
}

// restart runs a node with another binary.
func (s *mixedSites) restart(n *testenv.Node, binary string) {
	s.t.Helper()
	if n.IsRunning() {
		n.Stop()
	}
	n.SetBinary(binary)
	n.Start()
}

func (s *mixedSites) upload(n *testenv.Node) string {
	s.t.Helper()
	a := on(s.t, n.API)
	id := a.create("image", "raw")
	a.upload(id, s.file)
	return id
}

// waitForCopy waits until the store east has the exact data, and the import has ended.
func (s *mixedSites) waitForCopy(n *testenv.Node, id string) {
	s.t.Helper()
	testkit.WaitUntil(s.t, "the copy is complete", func() bool {
		m := on(s.t, n.API).show(id)
		return m["stores"] == "main,east" && m["os_glance_import_task"] == nil
	})
	got, err := os.ReadFile(storedFile(s.t, s.eastDir, id))
	testkit.Must(s.t, err)
	if want, err := os.ReadFile(s.file); err != nil || !bytes.Equal(got, want) {
		s.t.Errorf("the copy has %d other bytes: %v", len(got), err)
	}
}

func (s *mixedSites) value(query string, args ...any) (v string) {
	s.t.Helper()
	testkit.Must(s.t, s.db.QueryRowContext(s.t.Context(), query, args...).Scan(&v))
	return v
}

// The node of the site takes no jobs. So the node of the centre does the work on the site's store with its own credentials.
func TestSiteWithReleasedNodeGetsCopies(t *testing.T) {
	t.Parallel()
	s := newMixedSites(t)
	s.centre.Start("stores.east.keep=[{name: kept}]")
	s.restart(s.east, s.old)
	waitForCluster(t, s.centre, s.east)
	current, old := on(t, s.centre.API), on(t, s.east.API)

	requested, byOldNode, kept := s.upload(s.centre), s.upload(s.centre), current.create("kept", "raw")
	current.upload(kept, s.file)
	current.importImage(requested, copyToEast)
	old.importImage(byOldNode, copyToEast)
	direct := current.create("direct", "raw")
	data, err := os.ReadFile(s.file)
	testkit.Must(t, err)
	code, body := current.text("PUT", "/v2/images/"+direct+"/file", string(data),
		"Content-Type", "application/octet-stream", "X-Image-Meta-Store", "east")
	if code != http.StatusNoContent {
		t.Fatalf("upload to the store of the site: %d %s", code, body)
	}
	for _, id := range []string{requested, byOldNode, kept} {
		s.waitForCopy(s.centre, id)
	}

	if code, body := current.text("DELETE", "/v2/stores/main/"+requested, ""); code != http.StatusNoContent {
		t.Errorf("remove the copy at the centre: %d %s", code, body)
	}
	for i, id := range []string{requested, byOldNode, kept, direct} {
		current.checkDownload(id, s.file)
		old.checkDownload(id, s.file)
		if code, body := []api{current, old}[i%2].text("DELETE", "/v2/images/"+id, ""); code != http.StatusNoContent {
			t.Errorf("delete image %d: %d %s", i, code, body)
		}
	}
	testkit.WaitUntil(t, "the stores are empty", func() bool {
		for _, n := range []*testenv.Node{s.centre, s.east} {
			_ = runService(t, n, "reaper") // it may be running already
		}
		return countFiles(t, s.mainDir)+countFiles(t, s.eastDir) == 0
	})
}

// 0.4.0 claims the tasks whose stores it can write, and after a day all others. It would write all stores of a task
// itself, and remove them after a failure, also those that other requests have asked for.
func TestReleasedNodeNeverClaimsWaitingCopy(t *testing.T) {
	t.Parallel()
	s := newMixedSites(t)
	s.centre.Start()
	s.east.Start()
	waitForCluster(t, s.centre, s.east)
	waits, repeated := s.upload(s.centre), s.upload(s.centre)
	s.east.Stop()
	testkit.Must(t, os.Rename(s.eastDir, s.eastDir+".away"))
	for _, id := range []string{waits, repeated} {
		on(t, s.centre.API).importImage(id, copyToEast)
	}
	testkit.WaitUntil(t, "all tasks wait", func() bool { return s.value("SELECT COUNT(*) FROM glimpse_tasks WHERE lease = ''") == "2" })
	s.centre.Stop()
	testkit.Must(t, os.Rename(s.eastDir+".away", s.eastDir))
	for _, statement := range []string{
		"UPDATE tasks SET updated_at = updated_at - INTERVAL 2 DAY", "UPDATE glimpse_tasks SET lease_until = 0",
	} {
		_, err := s.db.ExecContext(t.Context(), statement)
		testkit.Must(t, err)
	}

	const tasks = `SELECT COALESCE(GROUP_CONCAT(t.status, '/', g.lease, '/', g.attempts ORDER BY t.id), '')
		FROM tasks t JOIN glimpse_tasks g ON g.task_id = t.id WHERE t.image_id = ?`
	before := s.value(tasks, waits)
	for _, n := range []*testenv.Node{s.centre, s.east} { // the centre can't write the store, and the site can
		s.restart(n, s.old)
		testkit.WaitUntil(t, "the node has looked for tasks", func() bool { return runService(t, n, "import-queue") == nil })
		if now := s.value(tasks, waits); now != before || now == "" || countFiles(t, s.eastDir) != 0 {
			t.Fatalf("the task was %q, and is now %q", before, now)
		}
	}
	on(t, s.east.API).importImage(repeated, copyToEast) // the lock is outdated, so the waiting copy blocks nobody
	s.waitForCopy(s.east, repeated)

	s.restart(s.east, testenv.Binary(t)) // beside the old node of the centre
	s.waitForCopy(s.east, waits)
	testkit.WaitUntil(t, "all tasks have ended", func() bool { return s.value("SELECT COUNT(*) FROM glimpse_tasks") == "0" })
	if failed := s.value("SELECT COUNT(*) FROM tasks WHERE image_id = ? AND status <> 'success'", waits); failed != "0" {
		t.Errorf("%s tasks of the waiting copy have failed", failed)
	}
	s.waitForCopy(s.east, repeated) // the end of its outdated task has removed nothing
}
