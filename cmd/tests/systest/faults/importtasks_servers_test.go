//go:build servers

package faults

import (
	"database/sql"
	"encoding/json"
	"path/filepath"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// lastTask returns the status and the message of the only task of an image.
func lastTask(a nodetest.API, id string) (status, message string) {
	a.T.Helper()
	_, text := a.Text("GET", "/v2/images/"+id+"/tasks", "")
	var v struct {
		Tasks []struct{ Status, Message string }
	}
	testkit.Must(a.T, json.Unmarshal([]byte(text), &v))
	if len(v.Tasks) != 1 {
		a.T.Fatalf("tasks: %s", text)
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
	one, two := nodetest.On(t, nodes[0].API), nodetest.On(t, nodes[1].API)

	staged := one.Create("staged", "raw")
	one.Stage(staged, string(data))
	if code, _ := two.Text("GET", "/v2/images/"+staged+"/file", ""); code != 204 {
		t.Errorf("download of staged data: %d", code)
	}
	two.ImportImage(staged, `{"method": {"name": "glance-direct"}}`)
	if m := two.Show(staged); m["status"] != "active" || m["stores"] != "main" {
		t.Errorf("after the import: %v", m)
	}
	if _, text := two.Text("GET", "/v2/images/"+staged+"/file", ""); text != string(data) {
		t.Errorf("got %d other bytes", len(text))
	}

	id := one.Create("downloaded", "raw")
	one.ImportImage(id, `{"method": {"name": "web-download", "uri": "`+slow.URL+`/image"}, "all_stores": true}`)
	<-slow.reached
	nodes[0].Kill()
	close(slow.released)
	expireImports(t, nodetest.OpenTables(t, nodes[1]))
	testkit.WaitUntil(t, "the other node has imported the image", func() bool { return two.Show(id)["status"] == "active" })
	if status, message := lastTask(two, id); status != "success" {
		t.Errorf("the task is %s: %s", status, message)
	}
	if m := two.Show(id); m["stores"] != "main,spare" {
		t.Errorf("got %v", m)
	}
	if n := nodetest.CountFiles(t, spare); n != 1 {
		t.Errorf("%d files in the second store", n)
	}
}

// One of the stores is full. With all_stores_must_succeed, nothing is left of the import.
func TestImportWithFullStore(t *testing.T) {
	t.Parallel()
	full := testenv.Versitygw(t)
	n := testenv.Glimpse(t, "stores.full.type=s3", "stores.full.endpoint="+full.URL, "stores.full.bucket=none", "stores.full.access_key="+full.Access, "stores.full.secret_key="+full.Secret)
	a := nodetest.On(t, n.API)
	for body, want := range map[string]string{
		`{"method": {"name": "glance-direct"}, "all_stores": true}`:                                   "queued failure",
		`{"method": {"name": "glance-direct"}, "all_stores": true, "all_stores_must_succeed": false}`: "active success",
	} {
		id := a.Create("x", "raw")
		a.Stage(id, "0123456789")
		a.ImportImage(id, body)
		testkit.WaitUntil(t, "the import has ended", func() bool { return a.Show(id)["os_glance_import_task"] == nil })
		status, message := lastTask(a, id)
		m := a.Show(id)
		if got := m["status"].(string) + " " + status; got != want || m["os_glance_failed_import"] != "full" {
			t.Errorf("%s: got %s (%s), %v", body, got, message, m)
		}
	}
	// The node deletes the data of the failed import after it has ended the task.
	testkit.WaitUntil(t, "the first store has only the imported image", func() bool { return nodetest.CountFiles(t, filepath.Join(n.Dir, "images")) == 1 })
}
