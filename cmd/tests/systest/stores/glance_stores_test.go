package stores

import (
	"bytes"
	"database/sql"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
	"glimpse/registry/base/secret"
	locations "glimpse/registry/image"
)

// sharedDeployment is a real Glance and a Glimpse node with the same database and stores.
type sharedDeployment struct {
	t            *testing.T
	stores       []nodetest.ComparedStore
	dsn, folder  string
	db           *sql.DB
	g            *testenv.GlanceServer
	n            *testenv.Node
	theirs, ours nodetest.API
	file         string // the image
	encrypted    bool
}

// of returns the deployment for a subtest.
func (p sharedDeployment) of(t *testing.T) sharedDeployment {
	p.t, p.theirs.T, p.ours.T = t, t, t
	return p
}

// exchange uploads images through both services, with and without a known size. Each service
// serves all images and deletes the images of the other.
func (p sharedDeployment) exchange(s nodetest.ComparedStore, announced ...bool) {
	p.t.Helper()
	before := p.readBytes(s.ID)
	for _, size := range announced {
		first, second := p.upload(p.theirs, s.ID, size), p.upload(p.ours, s.ID, size)
		p.compareRecords(s, first, second)
		for _, id := range []string{first, second} {
			whole := s.Pieces == nil || s.Kind == "s3" && id == first && !size // Glance uploads images of unknown size to S3 as a single object
			if !whole && s.Pieces(p.t, p.key(s, id)) < 2 {
				p.t.Errorf("%s has no segments", id)
			}
			p.checkRange(id)
			p.ours.CheckDownload(id, p.file)
			p.theirs.CheckDownload(id, p.file)
		}
		p.remove(p.ours, first)
		p.remove(p.theirs, second)
	}
	// The node has its own uploads in the cache. One read of an image of the Glance can serve its hash and all clients.
	if n := p.readBytes(s.ID) - before; n < float64(len(announced))*float64(nodetest.FileSize(p.t, p.file)) {
		p.t.Errorf("the node has read only %v bytes from the store", n)
	}
	if left := s.In(p.t); len(left) > 0 {
		p.t.Errorf("remaining objects: %v", left)
	}
}

// compareRecords compares the records and locations of an image of Glance and an image of
// Glimpse.
func (p sharedDeployment) compareRecords(s nodetest.ComparedStore, first, second string) {
	p.t.Helper()
	for _, a := range []nodetest.API{p.theirs, p.ours} {
		for _, id := range []string{first, second} {
			if m := a.Show(id); m["stores"] != s.ID || m["status"] != "active" || m["size"] != float64(nodetest.FileSize(p.t, p.file)) {
				p.t.Errorf("%s shows %v", a.Base, m)
			}
		}
	}
	shown := p.location(second)
	shown["url"] = locations.WithoutCredentials(secret.Text(shown["url"].(string))).Reveal()
	if all := p.ours.Show(second)["locations"]; !reflect.DeepEqual(all, []any{shown}) {
		p.t.Errorf("Glance returns %v, Glimpse returns %v", shown, all)
	}
	theirs, ours := p.location(first), p.location(second)
	if key := p.key(s, second); key != second && (s.Kind != "s3" || !strings.HasPrefix(key, second+"-")) {
		p.t.Errorf("the key of %s is %s", second, key)
	}
	url := strings.TrimSuffix(ours["url"].(string), p.key(s, second)+s.Tail) + first + s.Tail
	if theirs["url"] != url || !reflect.DeepEqual(theirs["metadata"], ours["metadata"]) {
		p.t.Errorf("Glance writes %v, we %v", theirs, ours)
	}
	for _, id := range []string{first, second} {
		var value string
		testkit.Must(p.t, p.db.QueryRow("SELECT value FROM image_locations WHERE image_id = ?", id).Scan(&value))
		if strings.Contains(value, "://") == p.encrypted {
			p.t.Errorf("%s is stored", value)
		}
	}
}

// oldForms changes locations to the forms of older and newer versions of Glance, without the
// id of the store. Glimpse serves and deletes these images. Glance serves the forms that it
// supports.
func (p sharedDeployment) oldForms(s nodetest.ComparedStore) {
	p.t.Helper()
	for _, f := range s.Old {
		id := p.upload(p.theirs, s.ID, true)
		url := p.theirs.Show(id)["locations"].([]any)[0].(map[string]any)["url"].(string)
		url = strings.Replace(url, f.From, f.To, 1)
		if f.Short {
			url = strings.TrimSuffix(url, s.Tail)
		}
		p.relocate(id, url, `{"store": "`+s.ID+`"}`)
		if !f.Unread {
			p.theirs.CheckDownload(id, p.file)
		}
		p.relocate(id, url, "{}")
		before := p.readBytes(s.ID)
		if m := p.ours.Show(id); m["stores"] != s.ID {
			p.t.Errorf("%s: stores is %v", url, m["stores"])
		}
		p.checkRange(id)
		p.ours.CheckDownload(id, p.file)
		if p.readBytes(s.ID) == before {
			p.t.Errorf("%s: the origin was not read", url)
		}
		if f.Short && s.Age != nil {
			s.Age(p.t, id)
		}
		p.remove(p.ours, id)
		if left := s.In(p.t); len(left) > 0 {
			p.t.Errorf("%s: remaining objects: %v", url, left)
		}
	}
}

// relocate changes the location of an image in the database.
func (p sharedDeployment) relocate(id, url, metadata string) {
	p.t.Helper()
	_, err := p.db.Exec("UPDATE image_locations SET value = ?, meta_data = ? WHERE image_id = ? AND deleted = 0", url, metadata, id)
	testkit.Must(p.t, err)
}

// upload creates an image with the test file in a store.
func (p sharedDeployment) upload(a nodetest.API, store string, announced bool) string {
	p.t.Helper()
	id := a.Create("x", "raw")
	f, err := os.Open(p.file)
	testkit.Must(p.t, err)
	defer f.Close()
	body := io.Reader(f) // without a known size, the client sends chunks
	if announced {
		data, err := io.ReadAll(f)
		testkit.Must(p.t, err)
		body = bytes.NewReader(data)
	}
	resp := a.Do("PUT", "/v2/images/"+id+"/file", body, "Content-Type", "application/octet-stream", "X-Image-Meta-Store", store)
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 204 {
		p.t.Fatalf("upload: %s %s", resp.Status, b)
	}
	return id
}

func (p sharedDeployment) remove(a nodetest.API, id string) {
	p.t.Helper()
	if code, body := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		p.t.Errorf("delete: %d %s", code, body)
	}
}

// location returns the only location of an image. This version of Glance shows it with the credentials.
func (p sharedDeployment) location(id string) map[string]any {
	p.t.Helper()
	return p.theirs.Show(id)["locations"].([]any)[0].(map[string]any)
}

// key returns the name of an image's object.
func (p sharedDeployment) key(s nodetest.ComparedStore, id string) string {
	p.t.Helper()
	url := strings.TrimSuffix(p.location(id)["url"].(string), s.Tail)
	return url[strings.LastIndex(url, "/")+1:]
}

// checkRange downloads a range that begins and ends in the middle of stored segments.
func (p sharedDeployment) checkRange(id string) {
	p.t.Helper()
	const off, n = 5<<20 - 100, 3 << 20
	resp := p.ours.Do("GET", "/v2/images/"+id+"/file", nil, "Range", nodetest.RangeHeader(off, n))
	defer resp.Body.Close()
	f, err := os.Open(p.file)
	testkit.Must(p.t, err)
	defer f.Close()
	if err := nodetest.CompareStreams(resp.Body, io.NewSectionReader(f, off, n)); resp.StatusCode != 206 || err != nil {
		p.t.Errorf("a range: %s %v", resp.Status, err)
	}
}

// readBytes returns the bytes that Glimpse has read from a store.
func (p sharedDeployment) readBytes(store string) (sum float64) {
	p.t.Helper()
	_, text := nodetest.On(p.t, p.n.Ops).Text("GET", "/metrics", "")
	for l := range strings.Lines(text) {
		name, value, _ := strings.Cut(l, `,store="`+store+`"} `)
		if strings.HasPrefix(name, "glimpse_origin_read_bytes_total{") && value != "" {
			var n float64
			_, err := fmt.Sscan(value, &n)
			testkit.Must(p.t, err)
			sum += n
		}
	}
	return sum
}
