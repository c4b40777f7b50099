package api

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

func (n *node) stage(token, id, data string) response {
	n.t.Helper()
	return n.request(token, "PUT", "/v2/images/"+id+"/stage", data, "Content-Type", "application/octet-stream")
}

func (n *node) importImage(token, id, body string) response {
	n.t.Helper()
	return n.request(token, "POST", "/v2/images/"+id+"/import", body)
}

// waitForTask waits for the end of the newest task of an image, and returns the task.
func (n *node) waitForTask(id string) (task map[string]any) {
	n.t.Helper()
	testkit.WaitUntil(n.t, "the task ends", func() bool {
		if tasks := n.get(adminToken, "/v2/images/"+id+"/tasks").decodeJSON(n.t)["tasks"].([]any); len(tasks) > 0 {
			task = tasks[0].(map[string]any)
		}
		return task["status"] == "success" || task["status"] == "failure"
	})
	return task
}

func TestImportRequiresPermission(t *testing.T) {
	n := newNodeWithStores(t, []origin.Store{{ID: "spare", Type: "mem", Schemes: []string{"mem"}, Backend: mem.New("spare"), MemoryOnly: true}}, nil)
	staged, active := n.newImage(memberToken, ""), n.newActiveImage(memberToken, "", []byte("x"))
	const copies = `{"method": {"name": "copy-image"}, "stores": ["spare"]}`
	for _, c := range []struct {
		what, token string
		do          func(token string) response
		want        int
	}{
		{"stage", otherToken, func(token string) response { return n.stage(token, staged, "data") }, 404},
		{"stage", readerToken, func(token string) response { return n.stage(token, staged, "data") }, 403},
		{"stage", memberToken, func(token string) response { return n.stage(token, staged, "data") }, 204},
		{"import", otherToken, func(token string) response { return n.importImage(token, staged, importDirect) }, 404},
		{"import", readerToken, func(token string) response { return n.importImage(token, staged, importDirect) }, 403},
		{"import", memberToken, func(token string) response { return n.importImage(token, staged, importDirect) }, 202},
		{"copy", memberToken, func(token string) response { return n.importImage(token, active, copies) }, 403},
		{"copy", adminToken, func(token string) response { return n.importImage(token, active, copies) }, 202},
		{"tasks of the image", otherToken, func(token string) response { return n.get(token, "/v2/images/"+active+"/tasks") }, 404},
		{"tasks", memberToken, func(token string) response { return n.get(token, "/v2/tasks") }, 403},
		{"tasks", adminToken, func(token string) response { return n.get(token, "/v2/tasks") }, 200},
	} {
		if r := c.do(c.token); r.code != c.want {
			t.Errorf("%s by %s: %d, want %d: %s", c.what, c.token, r.code, c.want, r.body)
		}
	}
	if task := n.waitForTask(active); task["status"] != "success" {
		t.Errorf("got %v", task)
	}
	if tasks := n.get(memberToken, "/v2/images/"+active+"/tasks").decodeJSON(t)["tasks"].([]any); len(tasks) != 0 {
		t.Errorf("the owner sees a task of an admin: %v", tasks)
	}
	if r := n.patch(adminToken, active, `[{"op": "replace", "path": "/visibility", "value": "public"}]`); r.code != 200 {
		t.Fatalf("publish: %d %s", r.code, r.body)
	}
	if tasks := n.get("dan::reader", "/v2/images/"+active+"/tasks").decodeJSON(t)["tasks"].([]any); len(tasks) != 0 {
		t.Errorf("a caller without a project sees the tasks of a public image: %v", tasks)
	}
}

// An import copies checked data to further stores. Another format would bypass the check.
func TestFormatOfImportedDataStays(t *testing.T) {
	n := newNode(t, nil)
	for id, want := range map[string]int{n.newImage(memberToken, ""): 200, n.newActiveImage(memberToken, "", []byte("x")): 403} {
		if _, err := n.registry.Update(t.Context(), id, func(m *image.Image) error { m.Status = image.Importing; return nil }); err != nil {
			t.Fatal(err)
		}
		if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/disk_format", "value": "qcow2"}]`); r.code != want {
			t.Errorf("%d, want %d: %s", r.code, want, r.body)
		}
	}
}

// The query of a signed URL gives access to the data.
func TestSignedURLOfTaskIsHidden(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = w.Write([]byte(r.URL.RawQuery)) }))
	defer web.Close()
	n := newNode(t, nil)
	id := n.newImage(adminToken, `, "visibility": "public"`)
	if r := n.importImage(adminToken, id, `{"method": {"name": "web-download", "uri": "`+web.URL+`/disk?signature=secret"}}`); r.code != 202 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	task := n.waitForTask(id)
	if r := n.get(adminToken, "/v2/images/"+id+"/file"); string(r.body) != "signature=secret" {
		t.Errorf("the download used the query %q", r.body)
	}
	for _, path := range []string{"/v2/images/" + id + "/tasks", "/v2/tasks/" + task["id"].(string)} {
		if r := n.get(adminToken, path); !strings.Contains(string(r.body), "/disk?***") || strings.Contains(string(r.body), "secret") {
			t.Errorf("%s: %s", path, r.body)
		}
	}
}

// A client that waits for "100 Continue" does not send data that would be refused.
func TestRefusedStagingReadsNoBody(t *testing.T) {
	n := newNode(t, func(c *Config) { c.Import = nil })
	id := n.newImage(memberToken, "")
	r := n.request(memberToken, "PUT", "/v2/images/"+id+"/stage", "data", "Content-Type", "application/octet-stream", "Expect", "100-continue")
	if r.code != 404 {
		t.Errorf("without imports: %d %s", r.code, r.body)
	}
	n = newNode(t, nil)
	id = n.newActiveImage(memberToken, "", []byte("x"))
	if r := n.request(memberToken, "PUT", "/v2/images/"+id+"/stage", "data", "Content-Type", "application/octet-stream", "Expect", "100-continue"); r.code != 409 {
		t.Errorf("an active image: %d %s", r.code, r.body)
	}
}

func TestTaskCreatesImageFromURL(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("data")) }))
	defer web.Close()
	n := newNode(t, nil)
	create := func(url string) response {
		return n.request(adminToken, "POST", "/v2/tasks", `{"type": "import", "input": {"import_from": "`+url+`", "import_from_format": "raw", "image_properties": {"name": "made"}}}`)
	}
	if r := create("file:///etc/passwd"); r.code != 400 {
		t.Errorf("a local file: %d %s", r.code, r.body)
	}
	if names := imageNames(t, n.get(adminToken, "/v2/images")); len(names) != 0 {
		t.Errorf("a refused task has left %v", names)
	}
	r := create(web.URL)
	if r.code != 201 {
		t.Fatalf("%d %s", r.code, r.body)
	}
	id := r.decodeJSON(t)["image_id"].(string)
	n.waitForTask(id)
	if r := n.get(adminToken, "/v2/images/"+id+"/file"); string(r.body) != "data" {
		t.Errorf("%d %s", r.code, r.body)
	}
}

func TestTaskImportsIntoExistingImage(t *testing.T) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("data")) }))
	defer web.Close()
	n := newNode(t, nil)
	active := n.newActiveImage(adminToken, "", []byte("x"))
	for input, want := range map[string]int{
		`{"image_id": "` + n.newImage(memberToken, "") + `", "import_req": {"method": {"name": "web-download", "uri": "` + web.URL + `"}}, "backend": ["main"]}`: 201,
		`{"image_id": "` + active + `", "import_req": {"method": {"name": "web-download", "uri": "` + web.URL + `"}}}`:                                           409,
		`{"image_id": "` + active + `", "import_req": {"method": {"name": "copy-image"}, "all_stores": true}}`:                                                   409,
		`{"image_id": "../tasks", "import_req": {"method": {"name": "copy-image"}}}`:                                                                             404,
		`{"image_id": "` + active + `"}`: 400,
		`null`:                           400,
	} {
		r := n.request(adminToken, "POST", "/v2/tasks", `{"type": "api_image_import", "input": `+input+`}`)
		if r.code != want {
			t.Errorf("%s: %d %s", input, r.code, r.body)
			continue
		}
		if v := r.decodeJSON(t); want == 201 && (v["type"] != "api_image_import" || n.waitForTask(v["image_id"].(string))["status"] != "success") {
			t.Errorf("%s: %v", input, v)
		}
	}
}

// As in Glance, the other stores get the image.
func TestImportContinuesWithoutReadOnlyStore(t *testing.T) {
	n, _, _ := newNodeWithThreeStores(t, nil)
	for _, c := range []struct {
		more   string
		code   int
		stores any
		failed string
	}{
		{`"stores": ["attic", "heavy"], "all_stores_must_succeed": false`, 202, "heavy", "attic"},
		{`"stores": ["attic", "heavy"]`, 409, nil, ""},
		{`"stores": ["attic"], "all_stores_must_succeed": false`, 409, nil, ""},
		{`"stores": []`, 202, "main", ""},
	} {
		id := n.newImage(memberToken, "")
		n.stage(memberToken, id, "data")
		if r := n.importImage(memberToken, id, `{"method": {"name": "glance-direct"}, `+c.more+`}`); r.code != c.code {
			t.Errorf("%s: %d %s", c.more, r.code, r.body)
		}
		if c.code == 202 {
			n.waitForTask(id)
		}
		v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
		if failed, _ := v["os_glance_failed_import"].(string); v["stores"] != c.stores || failed != c.failed {
			t.Errorf("%s: got %v", c.more, v)
		}
	}
	id := n.newActiveImage(memberToken, "", []byte("x"))
	if r := n.importImage(adminToken, id, `{"method": {"name": "copy-image"}, "stores": []}`); r.code != 202 {
		t.Errorf("copies to no store: %d %s", r.code, r.body)
	}
}
