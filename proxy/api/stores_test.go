package api

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

const serviceToken = "nova:service:service"

// newNodeWithThreeStores returns a node with the default store, a store with a higher
// weight, and a read-only store.
func newNodeWithThreeStores(t *testing.T, change func(*Config)) (n *node, heavy, attic *mem.Store) {
	heavy, attic = mem.New("heavy"), mem.New("attic")
	n = newNodeWithStores(t, []origin.Store{
		{ID: "heavy", Type: "mem", Weight: 10, Backend: heavy, Properties: map[string]any{"pool": "images"}},
		{ID: "attic", Type: "mem", Description: "old", ReadOnly: true, Backend: attic},
	}, change)
	return n, heavy, attic
}

// addCopy adds a copy of the data in another store.
func (n *node) addCopy(id, store string, to *mem.Store, data []byte) {
	n.t.Helper()
	to.Replace(id, data)
	_, err := n.registry.Update(n.t.Context(), id, func(m *image.Image) error {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text("mem://" + store + "/" + id), Metadata: map[string]string{"store": store}, Status: "active"})
		return nil
	})
	testkit.Must(n.t, err)
}

func TestStoreInfoListsStoresAndSettings(t *testing.T) {
	n, _, _ := newNodeWithThreeStores(t, nil)
	want := `{"stores":[{"id":"main","description":"first","default":"true"},{"id":"heavy"},{"id":"attic","description":"old","read-only":"true"}]}`
	if b := string(n.get(readerToken, "/v2/info/stores").body); b != want {
		t.Errorf("got %s", b)
	}
	want = `{"stores":[{"id":"main","description":"first","default":"true","type":"mem","weight":0,"properties":{}},` +
		`{"id":"heavy","type":"mem","weight":10,"properties":{"pool":"images"}},{"id":"attic","description":"old","read-only":"true","type":"mem","weight":0,"properties":{}}]}`
	for _, token := range []string{adminToken, serviceToken} {
		if b := string(n.get(token, "/v2/info/stores/detail").body); b != want {
			t.Errorf("got %s", b)
		}
	}
	for _, token := range []string{memberToken, readerToken} {
		if r := n.get(token, "/v2/info/stores/detail"); r.code != 403 {
			t.Errorf("details for %s: %d", token, r.code)
		}
	}
	if r := n.postImage(memberToken, `{}`); r.header.Get("OpenStack-image-store-ids") != "main,heavy,attic" {
		t.Errorf("store ids: %v", r.header)
	}
}

func TestUploadGoesToRequestedStore(t *testing.T) {
	n, heavy, attic := newNodeWithThreeStores(t, nil)
	for _, c := range []struct {
		store string
		want  int
		shown any
	}{{"heavy", 204, "heavy"}, {"", 204, "main"}, {"attic", 410, nil}, {"cellar", 400, nil}} {
		id := n.newImage(memberToken, "")
		r := n.upload(memberToken, id, []byte("x"), "X-Image-Meta-Store", c.store)
		v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
		if r.code != c.want || v["stores"] != c.shown || (v["status"] == "active") != (c.want == 204) {
			t.Errorf("%q: %d %s, then %v %v", c.store, r.code, r.body, v["status"], v["stores"])
		}
	}
	if heavy.Len() != 1 || n.store.Len() != 1 || attic.Len() != 0 {
		t.Errorf("%d, %d, %d objects", n.store.Len(), heavy.Len(), attic.Len())
	}
}

func TestImageNamesItsStores(t *testing.T) {
	n, heavy, _ := newNodeWithThreeStores(t, func(c *Config) { c.ShowImageDirectURL, c.ShowMultipleLocations = true, true })
	id := n.newActiveImage(memberToken, "", []byte("x"))
	n.addCopy(id, "heavy", heavy, []byte("x"))
	v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
	if v["stores"] != "heavy,main" || v["direct_url"] != "mem://heavy/"+id {
		t.Errorf("%v, %v", v["stores"], v["direct_url"])
	}
	if l := fmt.Sprint(v["locations"]); !strings.Contains(l, "mem://m/"+id) || !strings.Contains(l, "mem://heavy/"+id) {
		t.Errorf("locations %s", l)
	}
	// A location without a store id gets the id of the store that contains it. Reads don't
	// write this id to the record.
	m, err := n.registry.Update(t.Context(), id, func(m *image.Image) error { m.Locations[0].Metadata = nil; return nil })
	testkit.Must(t, err)
	list := n.get(memberToken, "/v2/images").decodeJSON(t)["images"].([]any)[0].(map[string]any)
	for _, v := range []map[string]any{n.get(memberToken, "/v2/images/"+id).decodeJSON(t), list, n.patch(memberToken, id, `[]`).decodeJSON(t)} {
		if v["stores"] != "heavy,main" {
			t.Errorf("stores %v", v["stores"])
		}
	}
	after, err := n.registry.Get(t.Context(), id)
	testkit.Must(t, err)
	if after.Version != m.Version {
		t.Error("a read has written")
	}
}

func TestDeleteFromOneStoreKeepsOtherCopies(t *testing.T) {
	n, heavy, _ := newNodeWithThreeStores(t, nil)
	data := []byte(strings.Repeat("x", 200_000))
	id := n.newActiveImage(memberToken, "", data)
	n.addCopy(id, "heavy", heavy, data)
	only := n.newActiveImage(memberToken, "", data)
	queued := n.newImage(memberToken, "")
	foreign := n.newActiveImage(otherToken, `, "visibility": "private"`, data)
	for _, c := range []struct {
		token, store, id string
		want             int
	}{
		{memberToken, "heavy", id, 403},
		{readerToken, "heavy", id, 403},
		{memberToken, "heavy", foreign, 404},
		{memberToken, "cellar", id, 409},
		{adminToken, "cellar", id, 409},
		{adminToken, "main", queued, 409},
		{adminToken, "main", only, 403},
		{adminToken, "heavy", only, 403},
		{adminToken, "attic", id, 404},
		{adminToken, "heavy", "00000000-0000-4000-8000-000000000000", 404},
		{adminToken, "heavy", "nope", 404},
		{adminToken, "main", id, 204},
		{adminToken, "main", id, 403},
		{adminToken, "heavy", id, 403},
	} {
		if r := n.request(c.token, "DELETE", "/v2/stores/"+c.store+"/"+c.id, ""); r.code != c.want {
			t.Errorf("%+v: %d %s", c, r.code, r.body)
		}
	}
	if v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t); v["stores"] != "heavy" {
		t.Errorf("stores %v", v["stores"])
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file"); r.code != 200 || string(r.body) != string(data) {
		t.Errorf("%d, %d bytes", r.code, len(r.body))
	}
	if n.store.Len() != 2 || heavy.Len() != 1 {
		t.Errorf("%d and %d objects", n.store.Len(), heavy.Len())
	}
}

// Callers see the complete copies of an image, and those that are read first come first. A Glance records
// copies that it is still writing.
func TestStoresOfImageAreInOrderOfWeight(t *testing.T) {
	n, heavy, _ := newNodeWithThreeStores(t, func(c *Config) { c.ShowMultipleLocations = true })
	id := n.newActiveImage(memberToken, "", []byte("x"))
	n.addCopy(id, "heavy", heavy, []byte("x"))
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text("pending://parallel-import/" + id + "/attic"), Metadata: map[string]string{"store": "attic"}, Status: "uploading"})
		return nil
	})
	testkit.Must(t, err)
	v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t)
	if at := v["locations"].([]any); v["stores"] != "heavy,main" || len(at) != 2 || at[0].(map[string]any)["url"] != "mem://heavy/"+id {
		t.Errorf("got %v %v", v["stores"], at)
	}
	// The position in a patch is the one that callers see.
	if r := n.patch(adminToken, id, `[{"op": "remove", "path": "/locations/0"}]`); r.code != 200 || r.decodeJSON(t)["stores"] != "main" {
		t.Errorf("%d %s", r.code, r.body)
	}
}

func TestDownloadReadsPreferredStore(t *testing.T) {
	heavy := mem.New("heavy")
	var reads atomic.Int64 // reads from the store "heavy"
	n := newNodeWithStores(t, []origin.Store{
		{ID: "heavy", Type: "mem", Weight: 10, Backend: backends.Observe(heavy, backends.Observer{Opened: func() { reads.Add(1) }})},
		{ID: "attic", Type: "mem", ReadOnly: true, Backend: mem.New("attic")},
	}, nil)
	uncachedImage := func() string {
		id := n.newImage(memberToken, "")
		data := []byte(id) // unique, because the cache reads equal data only once
		testkit.Must(t, n.setLocation(id, "mem://m/"+id, int64(len(data))))
		n.store.Replace(id, data)
		n.addCopy(id, "heavy", heavy, data)
		return id
	}
	for query, c := range map[string]struct {
		code  int
		heavy int64
	}{
		"": {200, 1}, "?prefer=": {200, 1}, "?prefer=main": {200, 0}, "?prefer=main,heavy": {200, 0}, "?prefer=heavy,main": {200, 1},
		"?prefer=attic,main": {200, 0}, "?prefer=attic": {200, 1}, "?prefer=cellar": {400, 0}, "?prefer=main,cellar": {400, 0}, "?prefer=,+": {200, 1}, "?prefer=+main,": {200, 0},
	} {
		id := uncachedImage()
		reads.Store(0)
		r := n.get(memberToken, "/v2/images/"+id+"/file"+query)
		if r.code != c.code || c.code == 200 && string(r.body) != id || reads.Load() != c.heavy {
			t.Errorf("%q: %d %s, %d reads of the heavy store", query, r.code, r.body, reads.Load())
		}
	}
	id := uncachedImage() // an unknown store is no error for a cached image
	if r := n.request(memberToken, "HEAD", "/v2/images/"+id+"/file?prefer=cellar", ""); r.code != 400 {
		t.Errorf("HEAD: %d", r.code)
	}
	if r := n.get(readerToken, "/v2/images/"+id+"/file?prefer=cellar"); r.code != 403 {
		t.Errorf("without the permission to download: %d", r.code)
	}
}

// The policy rule download_from_store is checked only if the request has the parameter
// prefer.
func TestPreferredStoreNeedsItsPolicyRule(t *testing.T) {
	n, _, _ := newNodeWithThreeStores(t, func(c *Config) { c.Policy = policyWith(t, map[string]string{"download_from_store": "role:admin"}) })
	id := n.newActiveImage(memberToken, "", []byte("x"))
	for query, want := range map[string]int{"": 200, "?prefer=main": 403} {
		if r := n.get(memberToken, "/v2/images/"+id+"/file"+query); r.code != want {
			t.Errorf("%q: %d", query, r.code)
		}
	}
}

func TestSingleStoreModeHidesStores(t *testing.T) {
	n := newNode(t, func(c *Config) { c.SingleStore = true })
	for method, paths := range map[string][]string{"GET": {"/v2/info/stores", "/v2/info/stores/detail"}, "DELETE": {"/v2/stores/main/x", "/v2/stores/cellar/x"}} {
		for _, path := range paths {
			if r := n.request(adminToken, method, path, ""); r.code != 404 {
				t.Errorf("%s %s: %d", method, path, r.code)
			}
		}
	}
	r := n.postImage(memberToken, `{"disk_format": "raw", "container_format": "bare"}`)
	if _, ok := r.header["Openstack-Image-Store-Ids"]; ok {
		t.Error("the response contains store ids")
	}
	id := r.decodeJSON(t)["id"].(string)
	// Glance ignores the header in single-store mode.
	if r := n.upload(memberToken, id, []byte("x"), "X-Image-Meta-Store", "cellar"); r.code != 204 {
		t.Errorf("upload: %d %s", r.code, r.body)
	}
	if v := n.get(memberToken, "/v2/images/"+id).decodeJSON(t); v["stores"] != nil {
		t.Errorf("stores %v", v["stores"])
	}
	if r := n.get(memberToken, "/v2/images/"+id+"/file?prefer=main"); r.code != 400 {
		t.Errorf("prefer: %d", r.code)
	}
	for of, several := range map[*node]bool{n: false, newNode(t, nil): true} {
		if b := string(of.get("", "/versions").body); strings.Contains(b, `"v2.8"`) != several {
			t.Errorf("several stores %v: %s", several, b)
		}
	}
}
