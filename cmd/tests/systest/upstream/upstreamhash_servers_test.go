//go:build servers

package upstream

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

func TestNodeInFrontChecksExpectedHash(t *testing.T) {
	u := faulttest.NewUpstreamGlance(t)
	front := testenv.Glimpse(t, "registry.url=http://"+u.Glance)
	token := u.Keystone.Token(t, "demo", "demopw", "demo")
	a, direct := nodetest.On(t, front.API).WithToken(token), nodetest.On(t, u.Glance).WithToken(token)
	right := strings.Repeat("right", 100_000)
	wrong := right[:len(right)-1] + "x"
	hash := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(right)))
	property := `"glimpse_expected_hash": "` + hash + `"`
	asJSON := []string{"Content-Type", "application/json"}
	const patchType = "application/openstack-images-v2.1-json-patch"
	create := func(a nodetest.API, fields string) string {
		var m struct{ ID string }
		body := `{"disk_format": "raw", "container_format": "bare", ` + fields + `}`
		text := a.Expect(201, "POST", "/v2/images", body, asJSON...)
		testkit.Must(t, json.Unmarshal([]byte(text), &m))
		return m.ID
	}
	put := func(want int, path string, body io.Reader) {
		t.Helper()
		resp := a.Do("PUT", path, body, "Content-Type", "application/octet-stream")
		defer resp.Body.Close()
		if text, _ := io.ReadAll(resp.Body); resp.StatusCode != want {
			t.Errorf("%s: %s %s", path, resp.Status, text)
		}
	}
	expect := func(id, status string, hasProperty bool) {
		t.Helper()
		if m := direct.Show(id); m["status"] != status || (m["glimpse_expected_hash"] != nil) != hasProperty {
			t.Errorf("want %s, and the property: %t; got %v", status, hasProperty, m)
		}
	}

	for _, fields := range []string{property, `"tags": ["glimpse_expected_hash=` + hash + `"]`} {
		id := create(a, fields)
		path := "/v2/images/" + id + "/file"
		for _, body := range []io.Reader{strings.NewReader(wrong), io.MultiReader(strings.NewReader(wrong)), nil} {
			put(400, path, body) // with a length, without one, and empty
			expect(id, "queued", fields == property)
		}
		put(400, "/v2.7/images/"+strings.ToUpper(id)+"/file", strings.NewReader("x"))
		put(204, path, io.MultiReader(strings.NewReader(right)))
		expect(id, "active", false)
		if _, data := direct.Text("GET", path, ""); data != right {
			t.Errorf("the Glance has %d bytes", len(data))
		}
		put(409, path, strings.NewReader("x")) // the answer of the Glance
	}
	put(400, "/v2/images/"+create(a, `"glimpse_expected_hash": "none"`)+"/file", strings.NewReader(right))

	id := create(a, property)
	for _, q := range [][4]string{
		{"POST", "/import", `{"method": {"name": "web-download", "uri": "http://127.0.0.1:1/a"}}`, "application/json"},
		{"POST", "/locations", `{"url": "http://127.0.0.1:1/a"}`, "application/json"},
		{"PATCH", "", `[{"op": "add", "path": "/locations/-", "value": {"url": "http://127.0.0.1:1/a"}}]`, patchType},
	} {
		text := a.Expect(409, q[0], "/v2/images/"+id+q[1], q[2], "Content-Type", q[3])
		if !strings.Contains(text, "would not compare") {
			t.Errorf("%s: %s", q[1], text)
		}
	}
	a.Expect(200, "PATCH", "/v2/images/"+id, `[{"op": "add", "path": "/a", "value": "/locations"}]`,
		"Content-Type", patchType)
	put(400, "/v2/images/"+id+"/stage", strings.NewReader(wrong))
	expect(id, "queued", true)
	put(204, "/v2/images/"+id+"/stage", strings.NewReader(right))
	expect(id, "uploading", false)
	a.Expect(202, "POST", "/v2/images/"+id+"/import", `{"method": {"name": "glance-direct"}}`, asJSON...)

	snapshot := property + `, "instance_uuid": "server", "image_type": "snapshot"`
	expect(create(a, snapshot), "queued", false)
	id = create(direct, snapshot)
	put(204, "/v2/images/"+id+"/file", strings.NewReader(wrong))
	expect(id, "active", false)

	// A Glimpse compares each kind of data itself.
	behind := testenv.Glimpse(t)
	a, direct = nodetest.On(t, testenv.Glimpse(t, "registry.url=http://"+behind.API).API), nodetest.On(t, behind.API)
	id = create(a, property)
	put(400, "/v2/images/"+id+"/stage", strings.NewReader(wrong))
	_, text := a.Text("POST", "/v2/images/"+id+"/locations", `{"url": "none:"}`, asJSON...)
	if !strings.Contains(text, "Invalid location") {
		t.Errorf("the request has not reached the Glimpse: %s", text)
	}
	put(204, "/v2/images/"+id+"/file", strings.NewReader(right))
	if m := direct.Show(id); m["os_glance_verified_hash"] != hash {
		t.Errorf("the Glimpse has not compared the file: %v", m)
	}
}
