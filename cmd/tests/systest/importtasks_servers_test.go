//go:build servers

package systest

import (
	"database/sql"
	"encoding/json"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// lastTask returns the status and the message of the only task of an image.
func (a api) lastTask(id string) (status, message string) {
	a.t.Helper()
	_, text := a.text("GET", "/v2/images/"+id+"/tasks", "")
	var v struct {
		Tasks []struct{ Status, Message string }
	}
	testkit.Must(a.t, json.Unmarshal([]byte(text), &v))
	if len(v.Tasks) != 1 {
		a.t.Fatalf("tasks: %s", text)
	}
	return v.Tasks[0].Status, v.Tasks[0].Message
}

// expireImports ends the leases of all tasks and uploads, as if their nodes had failed long
// ago.
func expireImports(t *testing.T, db *sql.DB) {
	t.Helper()
	for _, q := range []string{"UPDATE glimpse_tasks SET lease_until = 0", "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'"} {
		_, err := db.ExecContext(t.Context(), q)
		testkit.Must(t, err)
	}
}

// Data is staged on one node and imported through another one. A node is killed during a
// download, and the other node repeats the download.
func TestImportContinuesOnAnotherNode(t *testing.T) {
	t.Parallel()
	data := testkit.DataBytes(t, 9<<20+5)
	slow := newGate(t, data)
	spare := t.TempDir()
	nodes := testenv.Cluster(t, 2, "import.allowed_hosts=[127.0.0.1]", "import.allowed_ports=[]", "stores.spare.type=file", "stores.spare.shared=true", "stores.spare.path="+spare)
	one, two := on(t, nodes[0].API), on(t, nodes[1].API)

	staged := one.create("staged", "raw")
	one.stage(staged, string(data))
	if code, _ := two.text("GET", "/v2/images/"+staged+"/file", ""); code != 204 {
		t.Errorf("download of staged data: %d", code)
	}
	two.importImage(staged, `{"method": {"name": "glance-direct"}}`)
	if m := two.show(staged); m["status"] != "active" || m["stores"] != "main" {
		t.Errorf("after the import: %v", m)
	}
	if _, text := two.text("GET", "/v2/images/"+staged+"/file", ""); text != string(data) {
		t.Errorf("got %d other bytes", len(text))
	}

	id := one.create("downloaded", "raw")
	one.importImage(id, `{"method": {"name": "web-download", "uri": "`+slow.URL+`/image"}, "all_stores": true}`)
	<-slow.reached
	nodes[0].Kill()
	close(slow.released)
	expireImports(t, tables(t, nodes[1]))
	testkit.WaitUntil(t, "the other node has imported the image", func() bool { return two.show(id)["status"] == "active" })
	if status, message := two.lastTask(id); status != "success" {
		t.Errorf("the task is %s: %s", status, message)
	}
	if m := two.show(id); m["stores"] != "main,spare" {
		t.Errorf("got %v", m)
	}
	if n := countFiles(t, spare); n != 1 {
		t.Errorf("%d files in the second store", n)
	}
}

// One of the stores is full. With all_stores_must_succeed, nothing is left of the import.
func TestImportWithFullStore(t *testing.T) {
	t.Parallel()
	full := testenv.Versitygw(t)
	n := testenv.Glimpse(t, "stores.full.type=s3", "stores.full.endpoint="+full.URL, "stores.full.bucket=none", "stores.full.access_key="+full.Access, "stores.full.secret_key="+full.Secret)
	a := on(t, n.API)
	for body, want := range map[string]string{
		`{"method": {"name": "glance-direct"}, "all_stores": true}`:                                   "queued failure",
		`{"method": {"name": "glance-direct"}, "all_stores": true, "all_stores_must_succeed": false}`: "active success",
	} {
		id := a.create("x", "raw")
		a.stage(id, "0123456789")
		a.importImage(id, body)
		testkit.WaitUntil(t, "the import has ended", func() bool { return a.show(id)["os_glance_import_task"] == nil })
		status, message := a.lastTask(id)
		m := a.show(id)
		if got := m["status"].(string) + " " + status; got != want || m["os_glance_failed_import"] != "full" {
			t.Errorf("%s: got %s (%s), %v", body, got, message, m)
		}
	}
	// The node deletes the data of the failed import after it has ended the task.
	testkit.WaitUntil(t, "the first store has only the imported image", func() bool { return countFiles(t, filepath.Join(n.Dir, "images")) == 1 })
}
