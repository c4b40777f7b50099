//go:build servers

package nodetest

import (
	"encoding/json"
	"net/http"
)

// WithRole returns the API with a project and roles.
func (a API) WithRole(project, roles string) API {
	a.Headers = []string{"X-User-Id", "u", "X-Project-Id", project, "X-Roles", roles}
	return a
}

// Expect sends a request and fails the test if the status code differs.
func (a API) Expect(code int, method, path, body string, headers ...string) string {
	a.T.Helper()
	got, text := a.Text(method, path, body, headers...)
	if got != code {
		a.T.Errorf("%s %s: %d %s, want %d", method, path, got, text, code)
	}
	return text
}

// CreateFrom creates an image with these attributes. It uploads the file unless its name is "".
func (a API) CreateFrom(file, attributes string) string {
	a.T.Helper()
	code, body := a.Text("POST", "/v2/images", `{"disk_format": "raw", "container_format": "bare", `+attributes+`}`, "Content-Type", "application/json")
	var m struct{ ID string }
	if code != 201 || json.Unmarshal([]byte(body), &m) != nil {
		a.T.Fatalf("create: %d %s", code, body)
	}
	if file != "" {
		a.Upload(m.ID, file)
	}
	return m.ID
}

// PatchType is the media type of PATCH requests.
const PatchType = "application/openstack-images-v2.1-json-patch"

// NoKeepAlive opens a new connection for each request, because the HTTP client repeats
// failed requests on old connections.
var NoKeepAlive = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
