package systest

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
	locations "glimpse/registry/image"
)

// sharedDeployment is a real Glance and a Glimpse node with the same database and stores.
type sharedDeployment struct {
	t            *testing.T
	stores       []comparedStore
	dsn, folder  string
	db           *sql.DB
	g            *testenv.GlanceServer
	n            *testenv.Node
	theirs, ours api
	file         string // the image
	encrypted    bool
}

// of returns the deployment for a subtest.
func (p sharedDeployment) of(t *testing.T) sharedDeployment {
	p.t, p.theirs.t, p.ours.t = t, t, t
	return p
}

// exchange uploads images through both services, with and without a known size. Each service
// serves all images and deletes the images of the other.
func (p sharedDeployment) exchange(s comparedStore, announced ...bool) {
	p.t.Helper()
	before := p.reads(s.id)
	for _, size := range announced {
		first, second := p.upload(p.theirs, s.id, size), p.upload(p.ours, s.id, size)
		p.compareRecords(s, first, second)
		for _, id := range []string{first, second} {
			whole := s.pieces == nil || s.kind == "s3" && id == first && !size // Glance uploads images of unknown size to S3 as a single object
			if !whole && s.pieces(p.t, p.key(s, id)) < 2 {
				p.t.Errorf("%s has no segments", id)
			}
			p.checkRange(id)
			p.ours.checkDownload(id, p.file)
			p.theirs.checkDownload(id, p.file)
		}
		p.remove(p.ours, first)
		p.remove(p.theirs, second)
	}
	if n := p.reads(s.id) - before; n < float64(3*len(announced)) {
		p.t.Errorf("%v reads of the origin", n)
	}
	if left := s.in(p.t); len(left) > 0 {
		p.t.Errorf("remaining objects: %v", left)
	}
}

// compareRecords compares the records and locations of an image of Glance and an image of
// Glimpse.
func (p sharedDeployment) compareRecords(s comparedStore, first, second string) {
	p.t.Helper()
	for _, a := range []api{p.theirs, p.ours} {
		for _, id := range []string{first, second} {
			if m := a.show(id); m["stores"] != s.id || m["status"] != "active" || m["size"] != float64(stat(p.t, p.file)) {
				p.t.Errorf("%s shows %v", a.base, m)
			}
		}
	}
	shown := p.location(second)
	shown["url"] = locations.WithoutCredentials(locations.Secret(shown["url"].(string))).Reveal()
	if all := p.ours.show(second)["locations"]; !reflect.DeepEqual(all, []any{shown}) {
		p.t.Errorf("Glance returns %v, Glimpse returns %v", shown, all)
	}
	theirs, ours := p.location(first), p.location(second)
	if key := p.key(s, second); key != second && (s.kind != "s3" || !strings.HasPrefix(key, second+"-")) {
		p.t.Errorf("the key of %s is %s", second, key)
	}
	url := strings.TrimSuffix(ours["url"].(string), p.key(s, second)+s.tail) + first + s.tail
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
func (p sharedDeployment) oldForms(s comparedStore) {
	p.t.Helper()
	for _, f := range s.old {
		id := p.upload(p.theirs, s.id, true)
		url := p.theirs.show(id)["locations"].([]any)[0].(map[string]any)["url"].(string)
		url = strings.Replace(url, f.from, f.to, 1)
		if f.short {
			url = strings.TrimSuffix(url, s.tail)
		}
		p.relocate(id, url, `{"store": "`+s.id+`"}`)
		if !f.unread {
			p.theirs.checkDownload(id, p.file)
		}
		p.relocate(id, url, "{}")
		before := p.reads(s.id)
		if m := p.ours.show(id); m["stores"] != s.id {
			p.t.Errorf("%s: stores is %v", url, m["stores"])
		}
		p.checkRange(id)
		p.ours.checkDownload(id, p.file)
		if p.reads(s.id) == before {
			p.t.Errorf("%s: the origin was not read", url)
		}
		if f.short && s.age != nil {
			s.age(p.t, id)
		}
		p.remove(p.ours, id)
		if left := s.in(p.t); len(left) > 0 {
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
func (p sharedDeployment) upload(a api, store string, announced bool) string {
	p.t.Helper()
	id := a.create("x", "raw")
	f, err := os.Open(p.file)
	testkit.Must(p.t, err)
	defer f.Close()
	body := io.Reader(f) // without a known size, the client sends chunks
	if announced {
		data, err := io.ReadAll(f)
		testkit.Must(p.t, err)
		body = bytes.NewReader(data)
	}
	resp := a.do("PUT", "/v2/images/"+id+"/file", body, "Content-Type", "application/octet-stream", "X-Image-Meta-Store", store)
	defer resp.Body.Close()
	if b, _ := io.ReadAll(resp.Body); resp.StatusCode != 204 {
		p.t.Fatalf("upload: %s %s", resp.Status, b)
	}
	return id
}

func (p sharedDeployment) remove(a api, id string) {
	p.t.Helper()
	if code, body := a.text("DELETE", "/v2/images/"+id, ""); code != 204 {
		p.t.Errorf("delete: %d %s", code, body)
	}
}

// location returns the only location of an image. This version of Glance shows it with the credentials.
func (p sharedDeployment) location(id string) map[string]any {
	p.t.Helper()
	return p.theirs.show(id)["locations"].([]any)[0].(map[string]any)
}

// key returns the name of an image's object.
func (p sharedDeployment) key(s comparedStore, id string) string {
	p.t.Helper()
	url := strings.TrimSuffix(p.location(id)["url"].(string), s.tail)
	return url[strings.LastIndex(url, "/")+1:]
}

// checkRange downloads a range that begins and ends in the middle of stored segments.
func (p sharedDeployment) checkRange(id string) {
	p.t.Helper()
	const off, n = 5<<20 - 100, 3 << 20
	resp := p.ours.do("GET", "/v2/images/"+id+"/file", nil, "Range", rangeHeader(off, n))
	defer resp.Body.Close()
	f, err := os.Open(p.file)
	testkit.Must(p.t, err)
	defer f.Close()
	if err := compareStreams(resp.Body, io.NewSectionReader(f, off, n)); resp.StatusCode != 206 || err != nil {
		p.t.Errorf("a range: %s %v", resp.Status, err)
	}
}

// reads returns the number of reads of Glimpse from a store.
func (p sharedDeployment) reads(store string) (n float64) {
	p.t.Helper()
	_, text := on(p.t, p.n.Ops).text("GET", "/metrics", "")
	for l := range strings.Lines(text) {
		if rest, ok := strings.CutPrefix(l, `glimpse_origin_reads_total{store="`+store+`"} `); ok {
			_, err := fmt.Sscan(rest, &n)
			testkit.Must(p.t, err)
		}
	}
	return n
}
