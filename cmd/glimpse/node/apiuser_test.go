package node

import (
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testkit"

	"github.com/google/renameio/v2"
)

// apiUser sends requests to the Image API of a node, and follows no redirect. The tests that use it show that the keys of a
// configuration reach the code that applies them.
type apiUser struct {
	t       *testing.T
	url     string
	headers []string // pairs of name and value; "" removes a header
}

// trustHeaders lets a test name the caller; see apiUser.as.
const trustHeaders = "auth.mode=trusted-headers"

func (r *testNode) user() apiUser { return apiUser{t: r.t, url: "http://" + r.api.Addr().String()} }

func (u apiUser) with(headers ...string) apiUser {
	u.headers = slices.Concat(u.headers, headers)
	return u
}

func (u apiUser) as(project, roles string) apiUser {
	return u.with("X-User-Id", "user-of-"+project, "X-Project-Id", project, "X-Roles", roles)
}

type apiAnswer struct {
	code   int
	header http.Header
	body   string
	err    error // the body has ended early
}

func (u apiUser) send(method, path, body string) apiAnswer {
	u.t.Helper()
	q, err := http.NewRequestWithContext(u.t.Context(), method, u.url+path, strings.NewReader(body))
	testkit.Must(u.t, err)
	kinds := map[string]string{"PUT": "application/octet-stream", "PATCH": "application/openstack-images-v2.1-json-patch"}
	q.Header.Set("Content-Type", cmp.Or(kinds[method], "application/json"))
	for pair := range slices.Chunk(u.headers, 2) {
		if q.Header.Set(pair[0], pair[1]); pair[1] == "" {
			q.Header.Del(pair[0])
		}
	}
	resp, err := http.DefaultTransport.RoundTrip(q)
	testkit.Must(u.t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return apiAnswer{resp.StatusCode, resp.Header, string(b), err}
}

// expect returns the body of the answer.
func (u apiUser) expect(code int, method, path, body string) string {
	u.t.Helper()
	a := u.send(method, path, body)
	if a.code != code || a.err != nil {
		u.t.Fatalf("%s %s %.200s as %q: %d, want %d: %.500s %v", method, path, body, u.headers, a.code, code, a.body, a.err)
	}
	return a.body
}

func (u apiUser) expectJSON(code int, method, path, body string) (v map[string]any) {
	u.t.Helper()
	testkit.Must(u.t, json.Unmarshal([]byte(u.expect(code, method, path, body)), &v))
	return v
}

// create returns the path of a new raw image. attributes are JSON, and can replace the formats.
func (u apiUser) create(attributes string) (path string) {
	u.t.Helper()
	m := map[string]any{"disk_format": "raw", "container_format": "bare"}
	testkit.Must(u.t, json.Unmarshal([]byte("{"+attributes+"}"), &m))
	body, err := json.Marshal(m)
	testkit.Must(u.t, err)
	return u.expectJSON(201, "POST", "/v2/images", string(body))["self"].(string)
}

// upload returns the path of a new active image.
func (u apiUser) upload(attributes, data string) (path string) {
	u.t.Helper()
	path = u.create(attributes)
	u.expect(204, "PUT", path+"/file", data)
	return path
}

func (u apiUser) show(path string) map[string]any {
	u.t.Helper()
	return u.expectJSON(200, "GET", path, "")
}

// runImport returns the image after the end of the import.
func (u apiUser) runImport(path, request string) map[string]any {
	u.t.Helper()
	u.expect(202, "POST", path+"/import", request)
	testkit.WaitUntil(u.t, "the import ends", func() bool {
		tasks := u.expect(200, "GET", path+"/tasks", "")
		return strings.Contains(tasks, `"success"`) || strings.Contains(tasks, `"failure"`)
	})
	return u.show(path)
}

// writeTestFile replaces a file in one step, because a node may read it at any time.
func writeTestFile(t *testing.T, dir, name, text string) (path string) {
	t.Helper()
	path = filepath.Join(dir, name)
	testkit.Must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	testkit.Must(t, renameio.WriteFile(path, []byte(text), 0o600))
	return path
}
