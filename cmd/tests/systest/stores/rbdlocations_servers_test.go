//go:build servers

package stores

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/cmd/tests/systest/nodetest"
)

// A location gives access to data, and the deletion of its image deletes the data. So users must not be able to
// name the data of others, in whatever form they write the URL.
func TestUsersCanNotNameDataOfOthersInCeph(t *testing.T) {
	h := newHost(t)
	n := startWithCeph(t, h.c, "api.show_multiple_locations=true")
	alice := nodetest.On(t, n.API).WithRole("p", "member,reader")
	bob := nodetest.On(t, n.API).WithRole("q", "member,reader")
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 1<<20)
	at := func(pool, id string) string { return fmt.Sprintf("rbd://%s/%s/%s/snap", h.c.FSID, pool, id) }
	community, private := alice.Create("x", "raw"), alice.Create("x", "raw")
	alice.Upload(community, file)
	alice.Expect(200, "PATCH", "/v2/images/"+community, `[{"op": "replace", "path": "/visibility", "value": "community"}]`, "Content-Type", nodetest.PatchType)
	alice.Upload(private, file)
	h.c.RBD(t, "import", "--no-progress", file, "volumes/volume-9")
	h.c.RBD(t, "snap", "create", "volumes/volume-9@snap")
	before := h.list(h.c.Pool)
	stored := func(id string) string { // the name of the image's data
		return before[slices.IndexFunc(before, func(name string) bool { return strings.HasPrefix(name, id) })]
	}
	communityData, privateData := stored(community), stored(private)

	mine := bob.Create("y", "raw")
	h.c.RBD(t, "import", "--no-progress", file, "volumes/"+mine)
	h.c.RBD(t, "snap", "create", "volumes/"+mine+"@snap")
	for _, url := range []string{
		at(h.c.Pool, communityData), strings.Replace(at(h.c.Pool, communityData), "/snap", "/%73nap", 1), "rbd://" + communityData, "rbd://" + privateData,
		at(h.c.Pool, privateData), at("volumes", "volume-9"), at("volumes", mine), "rbd://" + mine,
		strings.Replace(at(h.c.Pool, privateData), h.c.FSID, "0f3c9a6e-1d2b-4c5d-8e9f-a0b1c2d3e4f5", 1), // the store ignores the fsid
	} {
		bob.Expect(400, "PATCH", "/v2/images/"+mine, fmt.Sprintf(`[{"op":"add","path":"/locations/-","value":{"url":%q,"metadata":{}}}]`, url), "Content-Type", nodetest.PatchType)
		bob.Expect(400, "POST", "/v2/images/"+mine+"/locations", fmt.Sprintf(`{"url": %q}`, url), "Content-Type", "application/json")
	}

	// An admin may share data. It stays until the last image is deleted.
	admin := nodetest.On(t, n.API).WithRole("admin", "admin")
	admin.Expect(200, "PATCH", "/v2/images/"+mine, fmt.Sprintf(`[{"op":"add","path":"/locations/-","value":{"url":%q,"metadata":{}}}]`, strings.Replace(at(h.c.Pool, communityData), "/snap", "/%73nap", 1)), "Content-Type", nodetest.PatchType)
	bob.CheckDownload(mine, file)
	bob.Expect(204, "DELETE", "/v2/images/"+mine, "")
	if after := h.list(h.c.Pool); !slices.Equal(after, before) {
		t.Errorf("in the pool are %v, want %v", after, before)
	}
	alice.CheckDownload(community, file)
}
