package api

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/links"
	"glimpse/proxy/api/jsonpatch"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

var updateAccess = flag.Bool("update-access", false, "write testdata/access.txt again; then review each changed code")

// accessCallers are the columns of testdata/access.txt. The images belong to project p, and the shared one has the
// member q.
var accessCallers = []string{"", readerToken, memberToken, otherToken, "dan:r:member,reader", "eve:r:none", novaToken, "own:services:service", adminToken}

// accessStates are the states of an image. The data of the last ones is private.
var accessStates = []struct {
	name       string
	status     image.Status
	visibility image.Visibility
}{
	{"public", image.Active, image.Public},
	{"community", image.Active, image.Community},
	{"shared", image.Active, image.Shared},
	{"private", image.Active, image.Private},
	{"deactivated", image.Deactivated, image.Public},
	{"queued", image.Queued, image.Shared},
	{"saving", image.Saving, image.Private},
	{"importing", image.Importing, image.Private},
	{"pending_delete", image.PendingDelete, image.Private},
	{"deleted", image.Deleted, image.Public},
}

// accessBodies are the bodies that a route accepts, so that only the permission and the state decide.
var accessBodies = map[string]string{
	"POST /v2/images": `{}`, "PATCH /v2/images/{id}": `[{"op": "replace", "path": "/name", "value": "y"}]`,
	"PUT /v2/images/{id}/file": "0123456789", "PUT /v2/images/{id}/stage": "0123456789", "PUT /glimpse/v1/images/{id}/parts": "0123456789",
	"PUT /glimpse/v1/images/{id}/parts/{part}": "0123456789", "PUT /glimpse/v1/images/{id}/read-order": "\x00\x00\x00\x00",
	"PUT /glimpse/v1/images/{id}/file.zst":  zstdFrame([]byte("0123456789")),
	"PUT /glimpse/v1/images/{id}/stage.zst": zstdFrame([]byte("0123456789")),
	"POST /v2/images/{id}/import":           `{"method": {"name": "glance-direct"}}`, "POST /v2/images/{id}/members": `{"member": "z"}`,
	"PUT /v2/images/{id}/members/{member}": `{"status": "accepted"}`, "POST /v2/images/{id}/locations": `{"url": "mem://m/none"}`,
	"POST /v2/tasks":               `{"type": "none", "input": {}}`,
	"POST /v2/metadefs/namespaces": `{"namespace": "new", "visibility": "private"}`, "PUT /v2/metadefs/namespaces/{namespace}": `{"namespace": "n", "visibility": "private"}`,
	"POST /v2/metadefs/namespaces/{namespace}/resource_types":   `{"name": "t"}`,
	"POST /v2/metadefs/namespaces/{namespace}/properties":       `{"name": "new", "title": "t", "type": "string"}`,
	"PUT /v2/metadefs/namespaces/{namespace}/properties/{name}": `{"name": "x", "title": "t", "type": "string"}`,
	"POST /v2/metadefs/namespaces/{namespace}/objects":          `{"name": "new"}`,
	"PUT /v2/metadefs/namespaces/{namespace}/objects/{name}":    `{"name": "x"}`,
	"POST /v2/metadefs/namespaces/{namespace}/tags":             `{"tags": [{"name": "new"}]}`,
	"PUT /v2/metadefs/namespaces/{namespace}/tags/{name}":       `{"name": "x"}`,
}

// accessNode creates the images and namespaces for the requests.
type accessNode struct {
	*node
	objects map[string]string // ids by state, until a request may have changed them
}

// newImage returns an image in a state.
func (n accessNode) newImage(status image.Status, visibility image.Visibility) string {
	n.t.Helper()
	owner, size, raw, bare := "p", int64(10), "raw", "bare"
	m := image.Image{ID: uuid.New().String(), Status: status, Visibility: visibility, Owner: &owner, DiskFormat: &raw, ContainerFormat: &bare, Tags: []string{"x"}}
	hasData := !slices.Contains([]image.Status{image.Queued, image.Saving, image.Importing}, status)
	if hasData {
		n.store.Replace(m.ID, []byte("0123456789"))
		m.Size, m.Status = &size, image.Active
		m.Locations = []image.Location{{URL: secret.Text("mem://m/" + m.ID), Metadata: map[string]string{"store": "main"}}}
	}
	_, err := n.registry.Create(n.t.Context(), m)
	testkit.Must(n.t, err)
	if visibility == image.Shared {
		_, err := n.registry.AddMember(n.t.Context(), m.ID, "q", -1)
		testkit.Must(n.t, err)
	}
	if hasData && status != image.Active {
		_, err := n.registry.Update(n.t.Context(), m.ID, func(m *image.Image) error { m.Status = status; return nil })
		testkit.Must(n.t, err)
	}
	return m.ID
}

func (n accessNode) newNamespace(visibility string) string {
	n.t.Helper()
	s := metadef.Namespace{Name: "n", Visibility: visibility, Owner: "p", Properties: map[string]metadef.Property{"x": {}}, Objects: []metadef.Object{{Name: "x"}}, Tags: []metadef.Tag{{Name: "x"}}}
	for _, name := range []string{"n", "new"} {
		_ = n.registry.DeleteNamespace(n.t.Context(), name, func(metadef.Namespace) error { return nil }) // an earlier request may have deleted or created it
	}
	_, err := n.registry.CreateNamespace(n.t.Context(), s)
	testkit.Must(n.t, err)
	return s.Name
}

// codes returns the answers for all callers.
func (n accessNode) codes(method, route, state string, newObject func() string) string {
	var codes []string
	if strings.Contains(route, "{namespace}") {
		state = "namespace"
		delete(n.objects, state) // public and private ones have the same name
	}
	for _, token := range accessCallers {
		object := n.objects[state]
		if object == "" {
			object = newObject()
			n.objects[state] = object
		}
		sum := sha1.Sum([]byte(object))
		path := strings.NewReplacer("{id}", object, "{namespace}", object, "{name}", "x", "{tag}", "x", "{member}", "q", "{store}", "main", "{host}", "a", "{part}", "1", "{sha1}", hex.EncodeToString(sum[:])).Replace(route)
		if strings.HasSuffix(route, "/blocks") {
			path += "?list=0"
		}
		kind := "application/octet-stream"
		if method == "PATCH" {
			kind = jsonpatch.MediaTypeV21
		}
		r := n.request(token, method, path, accessBodies[method+" "+route], "Content-Type", kind, "X-Glimpse-Image-Size", "10", uploadKeyHeader, "k")
		codes = append(codes, fmt.Sprint(r.code))
		if (method != "GET" || strings.HasSuffix(route, "/holes")) && r.code < 300 { // a node hashes the data that it has read
			delete(n.objects, state)
		}
	}
	return strings.Join(codes, " ")
}

// TestAccess compares the answers of all routes for all kinds of callers and all states of an image with
// testdata/access.txt. A new route fails the test until its line is there.
func TestAccess(t *testing.T) {
	n := accessNode{newNode(t, func(c *Config) {
		c.Nodes = func() (Node, []Node) { return Node{ID: "a"}, nil }
		c.Links = func() links.Options { return linkOptions }
	}), map[string]string{}}
	const file = "testdata/access.txt"
	old, err := os.ReadFile(file)
	testkit.Must(t, err)
	header, _, _ := strings.Cut(string(old), "\n\n")
	lines := []string{header}
	all := n.server.newRouter().List()
	var routes []string
	for _, method := range slices.Sorted(maps.Keys(all)) {
		for _, route := range all[method] {
			routes = append(routes, route+" "+method)
		}
	}
	slices.SortFunc(routes, func(a, b string) int {
		last := func(r string) int { return strings.Count(r, "/locations") } // they differ most from Glance 25.1
		return cmp.Or(last(a)-last(b), strings.Compare(a, b))
	})
	for _, r := range routes {
		route, method, _ := strings.Cut(r, " ")
		lines = append(lines, "", method+" "+route)
		add := func(state string, newObject func() string) {
			lines = append(lines, fmt.Sprintf("%-16s%s", state, n.codes(method, route, state, newObject)))
		}
		switch {
		case strings.Contains(route, "{namespace}"):
			for _, visibility := range []string{metadef.Public, metadef.Private} {
				add(visibility, func() string { return n.newNamespace(visibility) })
			}
		case strings.Contains(route, "{id}") && !strings.Contains(route, "/tasks/") || strings.Contains(route, "{sha1}"):
			for _, s := range accessStates {
				if strings.HasSuffix(route, "{part}") && (s.name == "queued" || s.name == "saving") {
					continue // it waits for the first part
				}
				add(s.name, func() string { return n.newImage(s.status, s.visibility) })
			}
		default:
			add("-", func() string { return uuid.New().String() })
		}
	}
	got := strings.Join(lines, "\n") + "\n"
	if *updateAccess {
		testkit.Must(t, os.WriteFile(file, []byte(got), 0o644))
		return
	}
	if got == string(old) {
		return
	}
	want, at := strings.Split(string(old), "\n"), ""
	for i, line := range strings.Split(got, "\n") {
		if strings.Contains(line, "/") {
			at = line
		}
		if i >= len(want) || line != want[i] {
			t.Errorf("%s\n got %s", at, line)
			if i < len(want) {
				t.Errorf("want %s", want[i])
			}
		}
	}
}
