package nodetest

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
)

// API sends requests to an Image API.
type API struct {
	T       *testing.T
	Base    string
	Token   string
	Headers []string // headers of all requests
}

// On returns the API at an address.
func On(t *testing.T, addr string) API { return API{T: t, Base: "http://" + addr} }

// WithToken returns the same API with a token.
func (a API) WithToken(token string) API {
	a.Token = token
	return a
}

// Do sends a request. The caller reads the body of the response.
func (a API) Do(method, path string, body io.Reader, headers ...string) *http.Response {
	a.T.Helper()
	r, err := http.NewRequestWithContext(a.T.Context(), method, a.Base+path, body)
	testkit.Must(a.T, err)
	a.Sign(r, headers...)
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(a.T, err)
	return resp
}

// Sign sets the headers of one request, and the headers of all requests.
func (a API) Sign(r *http.Request, headers ...string) {
	headers = append(slices.Clone(a.Headers), headers...)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	if a.Token != "" {
		r.Header.Set("X-Auth-Token", a.Token)
	}
}

// Text sends a request and reads the body of the response.
func (a API) Text(method, path, body string, headers ...string) (int, string) {
	a.T.Helper()
	resp := a.Do(method, path, strings.NewReader(body), headers...)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(a.T, err)
	return resp.StatusCode, string(b)
}

// Create creates an image with a disk format. The image has the same id in each run.
func (a API) Create(name, format string) string {
	a.T.Helper()
	record := fmt.Sprintf(`{"id": %q, "name": %q, "disk_format": %q, "container_format": "bare"}`, testkit.ID(a.T), name, format)
	code, body := a.Text("POST", "/v2/images", record, "Content-Type", "application/json")
	if code != 201 {
		a.T.Fatalf("create: %d %s", code, body)
	}
	var m struct{ ID string }
	testkit.Must(a.T, json.Unmarshal([]byte(body), &m))
	return m.ID
}

// Show returns an image's record.
func (a API) Show(id string) map[string]any {
	a.T.Helper()
	code, body := a.Text("GET", "/v2/images/"+id, "")
	if code != 200 {
		a.T.Fatalf("show: %d %s", code, body)
	}
	var m map[string]any
	testkit.Must(a.T, json.Unmarshal([]byte(body), &m))
	return m
}

// Upload sends a file as the data of an image.
func (a API) Upload(id, file string) {
	a.T.Helper()
	f, err := os.Open(file)
	testkit.Must(a.T, err)
	defer f.Close()
	st, err := f.Stat()
	testkit.Must(a.T, err)
	r, err := http.NewRequestWithContext(a.T.Context(), "PUT", a.Base+"/v2/images/"+id+"/file", f)
	testkit.Must(a.T, err)
	r.ContentLength = st.Size()
	a.Sign(r, "Content-Type", "application/octet-stream")
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(a.T, err)
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 204 {
		a.T.Fatalf("upload: %s %s", resp.Status, b)
	}
}

// CheckDownload downloads an image and compares it with a file.
func (a API) CheckDownload(id, file string) {
	a.T.Helper()
	resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	if resp.StatusCode != 200 {
		b, _ := io.ReadAll(resp.Body)
		a.T.Fatalf("download: %s %s", resp.Status, b)
	}
	f, err := os.Open(file)
	testkit.Must(a.T, err)
	defer f.Close()
	if err := CompareStreams(resp.Body, f); err != nil {
		a.T.Error(err)
	}
}

// CanDownload reports whether a download succeeds. While a store recovers, a download may begin and then
// be cut.
func (a API) CanDownload(id string) bool {
	a.T.Helper()
	resp := a.Do("GET", "/v2/images/"+id+"/file", nil)
	defer resp.Body.Close()
	_, err := io.Copy(io.Discard, resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK
}

// RangeHeader returns the value of the header Range for n bytes.
func RangeHeader(off, n int64) string { return fmt.Sprintf("bytes=%d-%d", off, off+n-1) }

// AddQcow2 uploads a small qcow2 image. It returns its id, its file and the disk in it.
func (a API) AddQcow2() (id string, file, disk []byte) {
	a.T.Helper()
	disk = append(backendtest.MakeData(128<<10), make([]byte, 128<<10)...)
	clear(disk[:512])
	file, id = origintest.MakeQcow2(disk), a.Create("x", "qcow2")
	name := filepath.Join(a.T.TempDir(), "file")
	testkit.Must(a.T, os.WriteFile(name, file, 0o600))
	a.Upload(id, name)
	return id, file, disk
}

// ActivateAt activates an image with a location, like another Glance would do.
func ActivateAt(t *testing.T, n *testenv.Node, id, store, url string, size int) {
	t.Helper()
	db := RegistryOf(t, n)
	defer db.Close()
	ActivateIn(t, db, id, store, url, size)
}

// ActivateIn is ActivateAt for a database.
func ActivateIn(t *testing.T, db *sql.DB, id, store, url string, size int) {
	t.Helper()
	_, err := db.Exec("UPDATE images SET status = 'active', size = ? WHERE id = ?", size, id)
	testkit.Must(t, err)
	now := time.Now().UTC().Format("2006-01-02 15:04:05")
	_, err = db.Exec("INSERT INTO image_locations (image_id, value, meta_data, status, deleted, created_at, updated_at) VALUES (?, ?, ?, 'active', 0, ?, ?)",
		id, url, `{"store": "`+store+`"}`, now, now)
	testkit.Must(t, err)
}

// UploadBytes creates a raw image, and returns its id and a file with its data.
func UploadBytes(t *testing.T, a API, name string, data []byte) (id, file string) {
	t.Helper()
	file = filepath.Join(t.TempDir(), name)
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	id = a.Create(name, "raw")
	a.Upload(id, file)
	return id, file
}

// RangeOf downloads n bytes of an image.
func RangeOf(a API, id string, off, n int64) []byte {
	a.T.Helper()
	resp := a.Do("GET", "/v2/images/"+id+"/file", nil, "Range", RangeHeader(off, n))
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(a.T, err)
	if resp.StatusCode != 206 {
		a.T.Fatalf("%s %s", resp.Status, b)
	}
	return b
}
