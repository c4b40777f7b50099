package api

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/backends/web"
	"glimpse/bench/testkit"
	"glimpse/proxy/api/jsonpatch"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// webNode is a node with a store of type http, and a web server that contains an image.
type webNode struct {
	*node
	webServer *httptest.Server
	hits      atomic.Int64 // requests to the web server
	content   []byte
}

// newWebNode returns a node that may read from the hosts. The web server runs on 127.0.0.1.
func newWebNode(t *testing.T, change func(*Config), hosts ...string) *webNode {
	t.Helper()
	s := &webNode{content: bytes.Repeat([]byte("bits"), 50_000)}
	s.webServer = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.hits.Add(1)
		switch {
		case r.URL.Path == "/empty":
		case r.URL.Path == "/unknown":
			w.(http.Flusher).Flush()
		case r.URL.Path == "/to":
			http.Redirect(w, r, r.URL.Query().Get("u"), http.StatusFound)
		case strings.HasPrefix(r.URL.Path, "/image"):
			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "", time.Unix(1e9, 0), bytes.NewReader(s.content))
		case r.URL.Path == "/shorter":
			_, _ = w.Write(s.content[:10])
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(s.webServer.Close)
	b, err := web.Open(web.Config{AllowedHosts: hosts})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, b.Close()) })
	s.node = newNodeWithStores(t, []origin.Store{
		{ID: "web", Type: "http", Traits: backends.Traits{Anonymous: true}, ReadOnly: true, Schemes: []string{"http", "https"}, UserSchemes: []string{"http", "https"}, Backend: b},
		{ID: "files", Type: "file", Schemes: []string{"file", "filesystem", "swift+config"}, Backend: storeWithEverything{b}},
	}, change)
	return s
}

// storeWithEverything is a store in which every object exists.
type storeWithEverything struct{ backends.Store }

func (storeWithEverything) Stat(context.Context, backends.Locator) (backends.Info, error) {
	return backends.Info{Size: 4}, nil
}

// newWebNodeWithLocations allows patches of locations and reads from the web server.
func newWebNodeWithLocations(t *testing.T) *webNode {
	return newWebNode(t, func(c *Config) { c.ShowMultipleLocations = true }, "127.0.0.1")
}

func (s *webNode) sha512() string { h := sha512.Sum512(s.content); return hex.EncodeToString(h[:]) }
func (s *webNode) md5() string    { h := md5.Sum(s.content); return hex.EncodeToString(h[:]) }

// hashQueuedImages hashes all queued images.
func (s *webNode) hashQueuedImages() {
	s.t.Helper()
	_, err := s.hasher.HashQueued(s.t.Context())
	testkit.Must(s.t, err)
}

func (s *webNode) patchAddLocation(token, id, at string, more ...string) response {
	s.t.Helper()
	return s.patch(token, id, fmt.Sprintf(`[{"op": "add", "path": "/locations/-", "value": {"url": %q, "metadata": {}%s}}]`, at, strings.Join(more, "")))
}

func (s *webNode) postLocation(token, id, body string) response {
	s.t.Helper()
	return s.request(token, "POST", "/v2/images/"+id+"/locations", body, "Content-Type", "application/json")
}

func validationData(algo, hash string) string {
	return fmt.Sprintf(`, "validation_data": {"os_hash_algo": %q, "os_hash_value": %q}`, algo, hash)
}

func (s *webNode) showImage(id string) map[string]any {
	s.t.Helper()
	return s.get(adminToken, "/v2/images/"+id).decodeJSON(s.t)
}

func (s *webNode) checkCode(what string, r response, code int) {
	s.t.Helper()
	if r.code != code {
		s.t.Errorf("%s: %d, want %d: %s", what, r.code, code, r.body)
	}
	if strings.Contains(string(r.body), "127.0.0.1") && code >= 400 {
		s.t.Errorf("%s: the response contains the address: %s", what, r.body)
	}
}

// A location in a patch activates a queued image without a hash.
func TestPatchAddsAndRemovesLocations(t *testing.T) {
	s := newWebNodeWithLocations(t)
	id := s.newImage(memberToken, "")
	r := s.patchAddLocation(memberToken, id, s.webServer.URL+"/image")
	s.checkCode("add", r, 200)
	m := r.decodeJSON(t)
	if m["status"] != "active" || m["size"] != float64(len(s.content)) || m["checksum"] != nil || m["os_hash_value"] != nil {
		t.Errorf("got %v", m)
	}
	want := fmt.Sprintf(`[{"metadata":{"store":"web"},"url":%q}]`, s.webServer.URL+"/image")
	if got, _ := encodeJSON(m["locations"]); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
	p, ok, err := s.registry.LoadPin(t.Context(), s.loadRecord(id).Locations[0].ID)
	if err != nil || !ok || p.Size != int64(len(s.content)) || p.Validator == "" {
		t.Errorf("pinned: %v %v %v", p, ok, err)
	}
	if d := s.get(memberToken, "/v2/images/"+id+"/file"); d.code != 200 || !bytes.Equal(d.body, s.content) {
		t.Errorf("download: %d, %d bytes", d.code, len(d.body))
	}
	s.checkCode("the same again", s.patchAddLocation(memberToken, id, s.webServer.URL+"/image"), 400)
	s.checkCode("a copy", s.patchAddLocation(memberToken, id, s.webServer.URL+"/image2"), 200)
	s.checkCode("another size", s.patchAddLocation(memberToken, id, s.webServer.URL+"/shorter"), 400)
	s.checkCode("removed by a member", s.patch(memberToken, id, `[{"op": "remove", "path": "/locations/1"}]`), 403)
	s.checkCode("beyond the end", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/2"}]`), 400)
	s.checkCode("before the beginning", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/-1"}]`), 400)
	s.checkCode("removed", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/0"}]`), 200)
	if l := s.loadRecord(id).Locations; len(l) != 1 || l[0].URL.Reveal() != s.webServer.URL+"/image2" {
		t.Errorf("%d locations", len(l))
	}
	s.checkCode("the last one", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/0"}]`), 403)
	// A patch may add and remove the same location.
	s.checkCode("both", s.patch(adminToken, id, fmt.Sprintf(`[{"op":"add","path":"/locations/-","value":{"url":%q,"metadata":{}}},{"op":"remove","path":"/locations/1"}]`, s.webServer.URL+"/image3")), 200)
}

func (n *node) loadRecord(id string) image.Image {
	n.t.Helper()
	m, err := n.registry.Get(n.t.Context(), id)
	testkit.Must(n.t, err)
	return m
}

func TestPatchRefusesInvalidLocations(t *testing.T) {
	s := newWebNodeWithLocations(t)
	at := s.webServer.URL + "/image"
	for what, c := range map[string]struct {
		body string
		want int
	}{
		"file":                        {`"url": "file:///etc/passwd", "metadata": {}`, 400},
		"FILE":                        {`"url": "FILE:///etc/passwd", "metadata": {}`, 400},
		"filesystem":                  {`"url": "filesystem:///etc/passwd", "metadata": {}`, 400},
		"file, by its store":          {`"url": "file:///etc/passwd", "metadata": {"store": "files"}`, 400},
		"swift+config":                {`"url": "swift+config://ref/c/o", "metadata": {}`, 400},
		"cinder":                      {`"url": "cinder://volume", "metadata": {}`, 400},
		"no scheme":                   {`"url": "//127.0.0.1/x", "metadata": {}`, 400},
		"no url":                      {`"metadata": {}`, 400},
		"no metadata":                 {`"url": "http://x/y"`, 400},
		"metadata of lists":           {`"url": "http://x/y", "metadata": {"a": []}`, 400},
		"long":                        {`"url": "http://x/` + strings.Repeat("y", 255) + `", "metadata": {}`, 400},
		"missing":                     {`"url": "` + s.webServer.URL + `/nothing", "metadata": {}`, 400},
		"nothing there":               {`"url": "` + s.webServer.URL + `/empty", "metadata": {}`, 400},
		"unknown size":                {`"url": "` + s.webServer.URL + `/unknown", "metadata": {}`, 400},
		"no server":                   {`"url": "http://127.0.0.1:1/x", "metadata": {}`, 400},
		"broken":                      {`"url": "http://127.0.0.1:x/%zz", "metadata": {}`, 400},
		"another algorithm":           {`"url": "` + at + `", "metadata": {}` + validationData("sha256", strings.Repeat("a", 64)), 409},
		"short hash":                  {`"url": "` + at + `", "metadata": {}` + validationData("sha512", "aa"), 409},
		"no hex":                      {`"url": "` + at + `", "metadata": {}` + validationData("sha512", strings.Repeat("x", 128)), 409},
		"hash algorithm without hash": {`"url": "` + at + `", "metadata": {}, "validation_data": {"os_hash_algo": "sha512"}`, 400},
		"more than a claim":           {`"url": "` + at + `", "metadata": {}, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + s.sha512() + `", "size": "1"}`, 400},
		"short checksum":              {`"url": "` + at + `", "metadata": {}, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + s.sha512() + `", "checksum": "aa"}`, 400},
		"checksum, no hex":            {`"url": "` + at + `", "metadata": {}, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + s.sha512() + `", "checksum": "` + strings.Repeat("x", 32) + `"}`, 409},
		"not a string":                {`"url": "` + at + `", "metadata": {}, "validation_data": {"os_hash_algo": "sha512", "os_hash_value": 7}`, 400},
	} {
		id := s.newImage(memberToken, "")
		s.checkCode(what, s.patch(memberToken, id, `[{"op": "add", "path": "/locations/-", "value": {`+c.body+`}}]`), c.want)
		if m := s.loadRecord(id); m.Status != image.Queued || len(m.Locations) > 0 {
			t.Errorf("%s: the image is %s with %d locations", what, m.Status, len(m.Locations))
		}
	}
	id := s.newImage(memberToken, "")
	for what, c := range map[string]struct {
		op   string
		want int
	}{
		"emptied":              {`{"op": "replace", "path": "/locations", "value": []}`, 403},
		"replaced by text":     {`{"op": "replace", "path": "/locations", "value": "x"}`, 400},
		"replace one location": {`{"op": "replace", "path": "/locations/0", "value": {}}`, 400},
		"an odd position":      {`{"op": "add", "path": "/locations/x", "value": {"url": "http://x/y", "metadata": {}}}`, 400},
		"too deep":             {`{"op": "add", "path": "/locations/0/url", "value": "http://x/y"}`, 400},
	} {
		s.checkCode(what, s.patch(memberToken, id, "["+c.op+"]"), c.want)
	}
	s.checkCode("removed of a queued image", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/0"}]`), 409)
	s.checkCode("by a reader", s.patchAddLocation(readerToken, id, at), 403)
	s.checkCode("by another project", s.patchAddLocation(otherToken, id, at), 404)
	bare := s.postImage(memberToken, `{}`).decodeJSON(t)["id"].(string)
	s.checkCode("without formats", s.patchAddLocation(memberToken, bare, at), 400)
	s.checkCode("at creation", s.postImage(memberToken, `{"locations": []}`), 403)
	s.checkCode("v2.0", s.request(memberToken, "PATCH", "/v2/images/"+id, fmt.Sprintf(`[{"add": "/locations/0", "value": {"url": %q, "metadata": {}}}]`, at), "Content-Type", jsonpatch.MediaTypeV20), 200)
	_, err := s.registry.Update(t.Context(), id, func(m *image.Image) error { return m.SetStatus(image.Deactivated) })
	testkit.Must(t, err)
	s.checkCode("of a deactivated image", s.patchAddLocation(memberToken, id, at+"2"), 409)

	closed := newWebNode(t, nil, "127.0.0.1")
	id = closed.newImage(memberToken, "")
	closed.checkCode("invisible", closed.patchAddLocation(adminToken, id, closed.webServer.URL+"/image"), 403)
	closed.checkCode("invisible", closed.patch(adminToken, id, `[{"op": "replace", "path": "/locations", "value": [{"url": "http://x/y", "metadata": {}}]}]`), 403)
	if n := closed.hits.Load(); n > 0 {
		t.Errorf("%d requests for a document that is refused", n)
	}
}

func TestPatchReplacesLocationMetadata(t *testing.T) {
	s := newWebNodeWithLocations(t)
	id := s.newImage(memberToken, "")
	list := func(items ...string) string {
		return `[{"op": "replace", "path": "/locations", "value": [` + strings.Join(items, ",") + `]}]`
	}
	one := func(path, meta string) string {
		return fmt.Sprintf(`{"url": %q, "metadata": %s}`, s.webServer.URL+path, meta)
	}
	s.checkCode("twice the same", s.patch(memberToken, id, list(one("/image", "{}"), one("/image", "{}"))), 400)
	s.checkCode("both", s.patch(memberToken, id, list(one("/image", `{"store": "nope"}`), one("/image2", `{"a": "b"}`))), 200)
	s.checkCode("others", s.patch(memberToken, id, list(one("/image3", "{}"), one("/image2", "{}"))), 400)
	s.checkCode("metadata", s.patch(memberToken, id, list(one("/image2", `{"store": "main", "c": "d"}`), one("/image", "{}"))), 200)
	got, _ := json.Marshal(s.showImage(id)["locations"])
	want := fmt.Sprintf(`[{"metadata":{"store":"web"},"url":%q},{"metadata":{"c":"d","store":"web"},"url":%q}]`, s.webServer.URL+"/image", s.webServer.URL+"/image2")
	if string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}

	few := newWebNode(t, func(c *Config) { c.ShowMultipleLocations, c.Limits.Locations = true, 1 }, "127.0.0.1")
	id = few.newImage(memberToken, "")
	for _, c := range []struct{ what, body string }{
		{"a list", fmt.Sprintf(`[{"op":"replace","path":"/locations","value":[{"url":%q,"metadata":{}},{"url":"http://x/y","metadata":{}}]}]`, few.webServer.URL+"/image")},
		{"two additions", fmt.Sprintf(`[{"op":"add","path":"/locations/-","value":{"url":%q,"metadata":{}}},{"op":"add","path":"/locations/-","value":{"url":"http://x/y","metadata":{}}}]`, few.webServer.URL+"/image")},
	} {
		few.checkCode(c.what, few.patch(memberToken, id, c.body), 413)
	}
}

// The data is deleted unless another image uses it.
func TestRemovingLocationDeletesUnsharedData(t *testing.T) {
	s := newWebNodeWithLocations(t)
	for name, shared := range map[string]bool{"gone": false, "shared": true} {
		id := s.newActiveImage(adminToken, "", []byte("0123456789"))
		s.store.Replace(name, []byte("0123456789"))
		s.checkCode("add", s.patchAddLocation(adminToken, id, "mem://m/"+name), 200)
		if shared {
			s.checkCode("add", s.patchAddLocation(adminToken, s.newImage(adminToken, ""), "mem://m/"+name), 200)
		}
		before := s.store.Len()
		s.checkCode("remove", s.patch(adminToken, id, `[{"op": "remove", "path": "/locations/-"}]`), 200)
		if left := s.store.Len() == before; left != shared {
			t.Errorf("%s: the data still exists: %v", name, left)
		}
		if d := s.get(adminToken, "/v2/images/"+id+"/file"); string(d.body) != "0123456789" {
			t.Errorf("%s: %d %s", name, d.code, d.body)
		}
	}
}

// In stores that the node reads with its own credentials, a user must not get the data of
// another project by guessing its URL.
func TestLocationOfAnotherProjectsImageIsRefused(t *testing.T) {
	s := newWebNodeWithLocations(t)
	theirs := s.newActiveImage(otherToken, "", []byte("their secret"))
	url := s.loadRecord(theirs).Locations[0].URL.Reveal()
	id := s.newImage(memberToken, "")
	s.checkCode("guessed", s.patchAddLocation(memberToken, id, url), 400)
	s.checkCode("nothing there", s.patchAddLocation(memberToken, id, "mem://m/nothing"), 400)
	s.checkCode("their own", s.patchAddLocation(otherToken, s.newImage(otherToken, ""), url), 200)
	s.checkCode("an admin's", s.patchAddLocation(adminToken, id, url), 200)
	held := s.newActiveImage(otherToken, "", []byte("their deleted secret"))
	url = s.loadRecord(held).Locations[0].URL.Reveal()
	testkit.Must(t, s.registry.HoldImage(t.Context(), held, "a", false))
	s.checkCode("deletion", s.request(otherToken, "DELETE", "/v2/images/"+held, ""), 204)
	s.checkCode("deleted, but a host uses it", s.patchAddLocation(memberToken, s.newImage(memberToken, ""), url), 400)
	// Everybody can read a web server, so its URLs need no protection.
	s.checkCode("web", s.patchAddLocation(otherToken, s.newImage(otherToken, ""), s.webServer.URL+"/image"), 200)
	s.checkCode("web", s.patchAddLocation(memberToken, s.newImage(memberToken, ""), s.webServer.URL+"/image"), 200)
}

// No request may reach an internal address, and the error must not contain the address.
func TestInternalAddressesAreRefused(t *testing.T) {
	s := newWebNode(t, func(c *Config) { c.ShowMultipleLocations = true })
	u, err := url.Parse(s.webServer.URL)
	testkit.Must(t, err)
	port := u.Port()
	tried := 0
	for _, host := range []string{
		"127.0.0.1", "localhost", "LOCALHOST", "127.1", "0x7f.1", "0x7f000001", "2130706433", "017700000001", "0177.0.0.1", "0", "0.0.0.0", "[::1]", "[::]",
		"[::ffff:127.0.0.1]", "[::ffff:7f00:1]", "[64:ff9b::7f00:1]", "127.0.0.2", "127.0.0.1.", "user@127.0.0.1", "example.org@127.0.0.1", "example.org%40127.0.0.1@127.0.0.1",
		"127.0.0.1%2f@127.0.0.1", "１２７.0.0.1", "127。0。0。1",
	} {
		for _, at := range []string{"http://" + host + ":" + port + "/image", "https://" + host + ":" + port + "/image", "HTTP://" + host + ":" + port + "/image"} {
			tried++
			id := s.newImage(memberToken, "")
			s.checkCode(at, s.patchAddLocation(memberToken, id, at), 400)
			r := s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q}`, at))
			s.checkCode(at, r, 400)
			if !strings.Contains(string(r.body), "Invalid location") && !strings.Contains(string(r.body), "4 byte") {
				t.Errorf("%s: %s", at, r.body)
			}
		}
	}
	if n := s.hits.Load(); n > 0 {
		t.Errorf("%d requests arrived", n)
	}
	t.Logf("%d spellings tried", tried)
}

// An allowed server must not redirect the node to an internal address.
func TestRedirectsToInternalAddressesAreRefused(t *testing.T) {
	inner := newWebNode(t, nil)
	s := newWebNodeWithLocations(t)
	for _, to := range []string{"http://localhost:", "http://[::ffff:127.0.0.1]:", "http://127.0.0.2:"} {
		u, err := url.Parse(inner.webServer.URL)
		testkit.Must(t, err)
		id := s.newImage(memberToken, "")
		s.checkCode(to, s.patchAddLocation(memberToken, id, s.webServer.URL+"/to?u="+url.QueryEscape(to+u.Port()+"/image")), 400)
	}
	if s.hits.Load() == 0 || inner.hits.Load() > 0 {
		t.Errorf("%d redirects were seen, %d were followed", s.hits.Load(), inner.hits.Load())
	}
	s.checkCode("within", s.patchAddLocation(memberToken, s.newImage(memberToken, ""), s.webServer.URL+"/to?u=%2Fimage"), 200)
}

// POST .../locations without a hash activates the image at once. The node hashes the data
// later.
func TestNewLocationIsHashedInBackground(t *testing.T) {
	s := newWebNode(t, nil, "127.0.0.1")
	id := s.newImage(memberToken, "")
	r := s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q}`, s.webServer.URL+"/image"))
	s.checkCode("add", r, 202)
	if len(r.body) > 0 {
		t.Errorf("a body: %s", r.body)
	}
	m := s.showImage(id)
	if m["status"] != "active" || m["checksum"] != nil || m["os_hash_value"] != nil || m["size"] != float64(len(s.content)) || m["locations"] != nil {
		t.Errorf("got %v", m)
	}
	s.hashQueuedImages()
	m = s.showImage(id)
	if m["checksum"] != s.md5() || m["os_hash_algo"] != "sha512" || m["os_hash_value"] != s.sha512() {
		t.Errorf("got %v", m)
	}
	// The verified data is now in the cache.
	if _, ok, err := s.registry.VerifiedContent(t.Context(), s.loadRecord(id).Locations[0].ID); !ok || err != nil {
		t.Error("the content is not filed", err)
	}
	before := s.hits.Load()
	if d := s.get(memberToken, "/v2/images/"+id+"/file"); !bytes.Equal(d.body, s.content) || s.hits.Load() != before {
		t.Errorf("%d bytes after %d more requests", len(d.body), s.hits.Load()-before)
	}
	s.hashQueuedImages()
	if s.hits.Load() != before {
		t.Error("the data was hashed again")
	}
}

// POST .../locations with a hash activates the image only after the data was verified.
func TestNewLocationIsActiveAfterHashVerification(t *testing.T) {
	s := newWebNode(t, nil, "127.0.0.1")
	id := s.newImage(memberToken, "")
	s.checkCode("add", s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q%s}`, s.webServer.URL+"/image", validationData("sha512", strings.ToUpper(s.sha512())))), 202)
	if m := s.showImage(id); m["status"] != "importing" || m["os_hash_value"] != s.sha512() {
		t.Errorf("got %v", m)
	}
	s.checkCode("not yet", s.get(memberToken, "/v2/images/"+id+"/file"), 204)
	s.checkCode("another", s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q}`, s.webServer.URL+"/image2")), 409)
	s.hashQueuedImages()
	if m := s.showImage(id); m["status"] != "active" || m["checksum"] != s.md5() || m["os_hash_value"] != s.sha512() {
		t.Errorf("got %v", m)
	}

	// After a wrong hash, the image is queued again and accepts an upload.
	id = s.newImage(memberToken, "")
	s.checkCode("add", s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q%s}`, s.webServer.URL+"/image", validationData("sha512", strings.Repeat("a", 128)))), 202)
	s.hashQueuedImages()
	if m := s.loadRecord(id); m.Status != image.Queued || len(m.Locations) > 0 || m.HashValue != nil || m.Size != nil {
		t.Errorf("got %v", m)
	}
	s.checkCode("upload", s.upload(memberToken, id, []byte("x")), 204)
}

// The clients of OpenStack send validation_data in all requests. Nova registers snapshots in Ceph in this way.
func TestNewLocationAcceptsRequestsOfClients(t *testing.T) {
	s := newWebNode(t, nil, "127.0.0.1")
	at := s.webServer.URL + "/image"
	for more, status := range map[string]string{
		`, "validation_data": {}`:                                             "active",
		`, "metadata": {}, "color": null`:                                     "active",
		validationData("md5", s.md5()):                                        "importing",
		validationData("sha256", fmt.Sprintf("%x", sha256.Sum256(s.content))): "importing",
	} {
		id := s.newImage(memberToken, "")
		s.checkCode(more, s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q%s}`, at+"?"+strings.Repeat("signature", 40), more)), 202)
		if got := s.showImage(id)["status"]; got != status {
			t.Errorf("%s: %v, want %s", more, got, status)
		}
		s.hashQueuedImages()
		if m := s.showImage(id); m["status"] != "active" || m["checksum"] != s.md5() || !strings.Contains(more+"sha512", m["os_hash_algo"].(string)) {
			t.Errorf("%s: got %v", more, m)
		}
	}
}

// A patch activates the image at once, even with validation_data. A wrong hash is found
// later and blocks downloads.
func TestWrongValidationDataBlocksDownloads(t *testing.T) {
	s := newWebNodeWithLocations(t)
	right, wrong, sum := s.newImage(memberToken, ""), s.newImage(memberToken, ""), s.newImage(memberToken, "")
	s.checkCode("right", s.patchAddLocation(memberToken, right, s.webServer.URL+"/image", validationData("sha512", s.sha512())), 200)
	s.checkCode("wrong", s.patchAddLocation(memberToken, wrong, s.webServer.URL+"/image", validationData("sha512", strings.Repeat("a", 128))), 200)
	s.checkCode("checksum", s.patchAddLocation(memberToken, sum, s.webServer.URL+"/image", strings.Replace(validationData("sha512", s.sha512()), "{", `{"checksum": "`+strings.Repeat("a", 32)+`", `, 1)), 200)
	s.hashQueuedImages()
	if m := s.showImage(right); m["checksum"] != s.md5() || m["os_hash_value"] != s.sha512() {
		t.Errorf("got %v", m)
	}
	s.checkCode("right", s.get(memberToken, "/v2/images/"+right+"/file"), 200)
	s.checkCode("wrong", s.get(memberToken, "/v2/images/"+wrong+"/file"), 503)
	s.checkCode("checksum", s.get(memberToken, "/v2/images/"+sum+"/file"), 503)
	s.checkCode("a claim that comes late", s.patchAddLocation(memberToken, right, s.webServer.URL+"/image2", validationData("sha512", strings.Repeat("b", 128))), 409)
	s.checkCode("what is known", s.patchAddLocation(memberToken, right, s.webServer.URL+"/image2", validationData("sha512", s.sha512())), 200)
}

func TestInvalidNewLocationsAreRefused(t *testing.T) {
	s := newWebNode(t, nil, "127.0.0.1")
	s.store.Replace("snap", []byte("snapshot"))
	at := s.webServer.URL + "/image"
	for what, c := range map[string]struct {
		token, body string
		want        int
	}{
		"no url":            {memberToken, `{}`, 400},
		"a list":            {memberToken, `[]`, 400},
		"no body":           {memberToken, ``, 400},
		"too long":          {memberToken, `{"url": "` + at + "?" + strings.Repeat("y", 65536) + `"}`, 400},
		"file":              {adminToken, `{"url": "file:///etc/passwd"}`, 400},
		"missing":           {memberToken, `{"url": "` + at + `"` + validationData("sha512", "aa") + `}`, 400},
		"unknown algorithm": {memberToken, `{"url": "` + at + `"` + validationData("sha384", strings.Repeat("a", 96)) + `}`, 400},
		"another size":      {memberToken, `{"url": "` + at + `"` + validationData("md5", strings.Repeat("a", 128)) + `}`, 400},
		"no hash":           {memberToken, `{"url": "` + at + `", "validation_data": {"os_hash_algo": "sha512"}}`, 400},
		"no object":         {memberToken, `{"url": "` + at + `", "validation_data": null}`, 400},
		"a checksum":        {memberToken, `{"url": "` + at + `", "validation_data": {"os_hash_algo": "sha512", "os_hash_value": "` + s.sha512() + `", "checksum": "` + s.md5() + `"}}`, 400},
		"not http":          {memberToken, `{"url": "mem://m/snap"}`, 403},
		"a reader":          {readerToken, `{"url": "` + at + `"}`, 403},
		"another project":   {otherToken, `{"url": "` + at + `"}`, 404},
	} {
		id := s.newImage(memberToken, "")
		s.checkCode(what, s.postLocation(c.token, id, c.body), c.want)
		if m := s.loadRecord(id); m.Status != image.Queued || len(m.Locations) > 0 {
			t.Errorf("%s: the image is %s", what, m.Status)
		}
	}
	id := s.newActiveImage(memberToken, "", []byte("x"))
	s.checkCode("active", s.postLocation(memberToken, id, `{"url": "`+at+`"}`), 409)
	s.checkCode("no image", s.postLocation(memberToken, "5f2e4a8c-0000-4000-8000-000000000001", `{"url": "`+at+`"}`), 404)
	s.checkCode("no formats", s.postLocation(memberToken, s.postImage(memberToken, `{}`).decodeJSON(t)["id"].(string), `{"url": "`+at+`"}`), 400)
	none := newWebNode(t, func(c *Config) { c.Limits.Locations = 0 }, "127.0.0.1")
	none.checkCode("quota", none.postLocation(memberToken, none.newImage(memberToken, ""), `{"url": "`+none.webServer.URL+`/image"}`), 413)

	// A service may add objects of the node's own stores, for example snapshots by Nova.
	id = s.newImage(memberToken, "")
	// As in Glance, it sees only the images that its project sees.
	s.checkCode("a service of another project", s.postLocation(serviceToken, id, `{"url": "mem://m/snap"}`), 404)
	s.checkCode("a service", s.postLocation("nova:p:service", id, `{"url": "mem://m/snap"}`), 202)
	s.checkCode("a service of another project reads", s.get(serviceToken, "/v2/images/"+id+"/locations"), 404)
	s.checkCode("a service reads", s.get("nova:p:service", "/v2/images/"+id+"/locations"), 200)
	if got, want := string(s.get(adminToken, "/v2/images/"+id+"/locations").body), `[{"metadata":{"store":"main"},"url":"mem://m/snap"}]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	s.checkCode("a member reads", s.get(memberToken, "/v2/images/"+id+"/locations"), 403)
	s.checkCode("a stranger reads", s.get(otherToken, "/v2/images/5f2e4a8c-0000-4000-8000-000000000001/locations"), 404)
	if got := string(s.get(adminToken, "/v2/images/"+s.newImage(memberToken, "")+"/locations").body); got != "[]" {
		t.Errorf("of a queued image: %s", got)
	}
}

// The location of an image can contain the credentials of the store, if an older Glance has written it.
func TestCallersSeeNoCredentialsOfStores(t *testing.T) {
	n := newNode(t, func(c *Config) { c.ShowImageDirectURL, c.ShowMultipleLocations = true, true })
	id := n.newActiveImage(memberToken, "", []byte("x"))
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
		m.Locations[0].URL, m.Locations[0].Metadata = "s3+https://ACCESS:SEC/RET@s3.example.org/images/x", nil
		m.Locations = append(m.Locations, image.Location{URL: "swift+https://p%3Au:SECRET@keystone/v3/images/x", Status: "active"})
		return nil
	})
	testkit.Must(t, err)
	for _, path := range []string{"/v2/images/" + id, "/v2/images", "/v2/images/" + id + "/locations"} {
		text := string(n.get(adminToken, path).body)
		if strings.Contains(text, "SEC") || strings.Contains(text, "ACCESS") || !strings.Contains(text, "s3+https://s3.example.org/images/x") || !strings.Contains(text, "swift+https://keystone/v3/images/x") {
			t.Errorf("%s: %s", path, text)
		}
	}
	// A client can send the list back.
	r := n.patch(memberToken, id, `[{"op":"replace","path":"/locations","value":[{"url":"swift+https://keystone/v3/images/x","metadata":{"a":"b"}},{"url":"s3+https://s3.example.org/images/x","metadata":{}}]}]`)
	if m := n.loadRecord(id); r.code != 200 || m.Locations[1].Metadata["a"] != "b" || !strings.Contains(m.Locations[1].URL.Reveal(), "SECRET") {
		t.Errorf("%d %s", r.code, r.body)
	}
}

// After many failed reads of active images, the node sends no requests to the server for a
// while. New locations on this server then get 503 for all callers. Failures of new
// locations alone don't have this effect.
func TestNewLocationOnUnavailableServerGets503(t *testing.T) {
	s := newWebNodeWithLocations(t)
	id, later := s.newImage(memberToken, ""), s.newImage(otherToken, "")
	s.checkCode("add", s.patchAddLocation(memberToken, id, s.webServer.URL+"/image"), 200)
	s.webServer.Close()
	for range 20 {
		s.checkCode("proposed", s.patchAddLocation(otherToken, later, s.webServer.URL+"/image"), 400)
	}
	for range 20 {
		s.checkCode("download", s.get(memberToken, "/v2/images/"+id+"/file"), 503)
	}
	r := s.patchAddLocation(otherToken, later, s.webServer.URL+"/image")
	s.checkCode("on a server that is skipped", r, 503)
	if r.header.Get("Retry-After") == "" {
		t.Error("the response has no Retry-After header")
	}
}
