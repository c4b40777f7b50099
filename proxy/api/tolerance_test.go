package api

import (
	"crypto/sha512"
	"fmt"
	"io"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// A tool copies the record of another image, and then uploads other data.
func TestCreateIgnoresWhatDescribesTheOriginal(t *testing.T) {
	n := newWebNode(t, nil)
	secret, own := []byte("secret"), []byte("my own")
	n.get(adminToken, "/v2/images/"+n.newActiveImage(adminToken, "", secret)+"/file") // the cache has the original
	claims := fmt.Sprintf(`{"disk_format": "raw", "container_format": "bare", "os_hash_algo": "sha512",
		"os_hash_value": "%[1]x", "os_glance_verified_hash": %[2]q, "os_glance_refused_hash": %[2]q,
		"os_glance_uploaded_size": "6", "os_glance_uploaded_checksum": "c", "os_glance_uploaded_hash": "sha512:%[1]x",
		"os_glance_not_converted": "why", "os_glance_misnamed_file": "what"`, sha512.Sum512(secret), sha256Text(secret))
	create := func(more string) string {
		r := n.postImage(memberToken, claims+more+"}")
		if r.code != 201 {
			t.Fatalf("%d %s", r.code, r.body)
		}
		return r.decodeJSON(t)["id"].(string)
	}
	id := create("")
	if m := n.loadRecord(id); m.HashAlgo != nil || m.HashValue != nil || len(m.Properties) > 0 {
		t.Errorf("the record has stored a claim: %+v", m)
	}
	n.checkCode("upload", n.upload(memberToken, id, own), 204)
	if got := n.get(memberToken, "/v2/images/"+id+"/file"); string(got.body) != string(own) {
		t.Errorf("got %q", got.body)
	}
	if got := n.showImage(id)["os_hash_value"]; got != fmt.Sprintf("%x", sha512.Sum512(own)) {
		t.Errorf("got the hash %v", got)
	}
	n.checkCode("a claim is no comparison", n.setExpectedHash(id, sha256Text(secret)), 409)

	id = create(fmt.Sprintf(`, %q: %q`, image.ExpectedHashProperty, sha256Text(secret)))
	n.checkCode("the expected hash still counts", n.upload(memberToken, id, own), 400)
	n.checkCode("null", n.postImage(memberToken, `{"os_hash_algo": null, "os_hash_value": null}`), 201)
}

// In its second run, os-migrate adds the properties that the copy lacks.
func TestPatchOfOwnPropertiesChangesNothing(t *testing.T) {
	n, data := newWebNode(t, nil), []byte("data")
	expects := fmt.Sprintf(`, %q: %q`, image.ExpectedHashProperty, sha256Text(data))
	verified := n.newActiveImage(memberToken, expects, data)
	for id, want := range map[string]string{verified: sha256Text(data), n.newActiveImage(memberToken, "", data): ""} {
		for op, code := range map[string]int{"add": 200, "replace": 200, "remove": 403} {
			claim := fmt.Sprintf(`[{"op": %q, "path": "/os_glance_verified_hash", "value": "x"}]`, op)
			n.checkCode(op, n.patch(memberToken, id, claim), code)
			if got := n.loadRecord(id).Properties[image.VerifiedHashProperty]; got != want {
				t.Errorf("after %s, the record has %q", op, got)
			}
		}
	}
}

func TestPatchOfStoresChangesNothing(t *testing.T) {
	n := newWebNode(t, nil)
	id := n.newActiveImage(memberToken, `, "visibility": "community"`, []byte("data"))
	for _, op := range []string{"add", "replace", "remove"} {
		stores := fmt.Sprintf(`{"op": %q, "path": "/stores", "value": "other"}`, op)
		n.checkCode(op, n.patch(memberToken, id,
			fmt.Sprintf(`[%s, {"op": "add", "path": "/name", "value": %q}]`, stores, op)), 200)
		if m := n.loadRecord(id); *m.Name != op || len(m.Properties) > 0 || n.showImage(id)["stores"] != "main" {
			t.Errorf("%s: %+v", op, m)
		}
		n.checkCode("a reader", n.patch(readerToken, id, "["+stores+"]"), 403)
	}
}

func TestUnusualRequestsWorkAsInGlance(t *testing.T) {
	n := newWebNode(t, nil)
	id := n.newImage(memberToken, `, "": "red"`)
	path := "/v2/images/" + id
	if got := n.showImage(id)[""]; got != "red" {
		t.Errorf("the property without a name is %v", got)
	}
	n.checkCode("paths", n.patch(memberToken, id,
		`[{"op": "remove", "path": "/"}, {"op": "add", "path": "//a", "value": "1"}]`), 200)
	n.checkCode("a further member", n.request(memberToken, "PATCH", path, `[{"add": "/b", "value": "2", "note": "x"}]`,
		"Content-Type", "application/openstack-images-v2.0-json-patch"), 200)
	if got := fmt.Sprint(n.loadRecord(id).Properties); got != "map[a:1 b:2]" {
		t.Errorf("got %s", got)
	}
	n.checkCode("a number as a member", n.requestMembers(memberToken, "POST", id, "", `{"member": 1234567890}`), 200)
	n.checkCode("the member", n.get(memberToken, path+"/members/1234567890"), 200)
	n.checkCode("stage", n.stage(memberToken, id, "data"), 204)
	n.checkCode("null", n.importImage(memberToken, id, `{"method": {"name": "glance-direct", "uri": null}}`), 202)
	n.waitForTask(id)
}

// All requests use one connection, and each body looks like a further request.
func TestBodyIsIgnoredWhereGlanceIgnoresIt(t *testing.T) {
	n := newWebNode(t, nil)
	n.checkCode("namespace", n.request(adminToken, "POST", "/v2/metadefs/namespaces",
		`{"namespace": "n", "properties": {"p": {"title": "t", "type": "string"}}}`), 201)
	file := "/v2/images/" + n.newActiveImage(memberToken, "", []byte("data")) + "/file"
	conn, responses := n.sendRaw("")
	expect := func(path, header, body string, want int) {
		_, err := io.WriteString(conn, formatRequest("GET", path, adminToken, header)+body)
		testkit.Must(t, err)
		if got := readResponse(t, responses); got.code != want {
			t.Errorf("%s with %s: %d %s", path, header, got.code, got.body)
		}
	}
	chunked := func(body string) string { return fmt.Sprintf("%x\r\n%s\r\n0\r\n\r\n", len(body), body) }
	const all = "/v2/metadefs/namespaces"
	body := formatRequest("GET", "/v2/nothing", adminToken)
	for path, want := range map[string]int{
		"/v2/images": 200, "/v2/tasks": 200, all: 200, all + "/n/objects": 200, all + "/n/tags": 200,
		all + "/n/properties/p": 200, all + "/n": 400, file: 400,
	} {
		expect(path, fmt.Sprint("Content-Length: ", len(body)), body, want)
		expect(path, chunkedHeader, chunked(body), 200)
	}
	expect(file, chunkedHeader, chunked(strings.Repeat("x", smallBody+1)), 400)
}
