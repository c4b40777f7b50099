//go:build servers

package clients

import (
	"path/filepath"
	"slices"
	"strings"

	"glimpse/cmd/tests/systest/nodetest"
)

// keepInStep withdraws, replaces and deletes originals.
func (r replication) keepInStep() {
	t, isJSON := r.t, []string{"Content-Type", "application/json"}
	file := filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 777)
	change := func(id, patch string) {
		r.from.Expect(200, "PATCH", "/v2/images/"+id, patch, "Content-Type", "application/openstack-images-v2.1-json-patch")
	}
	sync := func() {
		r.replicate(0, "sync", "step-*")
		r.replicate(0, "compare", "step-*")
	}
	// Callers without a role prove in this way that they see all images.
	r.from.CreateFrom("", `"owner": "p1", "visibility": "private"`)
	r.from.CreateFrom("", `"owner": "p2", "visibility": "private"`)
	old := r.from.CreateFrom(file, `"name": "step-build", "visibility": "public"`)
	gone := r.from.CreateFrom(file, `"name": "step-gone", "protected": true`)
	shared := r.from.CreateFrom(file, `"name": "step-shared", "owner": "p1", "hw_firmware_type": "uefi", "tags": ["old"]`)
	r.from.Expect(200, "POST", "/v2/images/"+shared+"/members", `{"member": "p2"}`, isJSON...)
	taken := r.from.CreateFrom(file, `"name": "step-taken", "owner": "p1"`)
	r.to.CreateFrom(file, `"id": "`+taken+`", "owner": "p3", "note": "x", "tags": ["mine"]`)
	r.to.Expect(200, "POST", "/v2/images/"+taken+"/members", `{"member": "p4"}`, isJSON...)
	own := r.to.CreateFrom(file, `"name": "step-own"`)
	sync()

	next := r.from.CreateFrom(file, `"name": "step-build", "visibility": "public"`)
	change(old, `[{"op": "replace", "path": "/os_hidden", "value": true}]`)
	change(gone, `[{"op": "replace", "path": "/protected", "value": false}]`)
	change(shared, `[{"op": "remove", "path": "/hw_firmware_type"}, {"op": "replace", "path": "/tags", "value": []}]`)
	r.from.Expect(204, "DELETE", "/v2/images/"+gone, "")
	r.from.Expect(204, "DELETE", "/v2/images/"+shared+"/members/p2", "")
	if out, _ := r.replicate(7, "compare", "step-*"); strings.Count(out, "step-") != 4 {
		t.Errorf("%s", out)
	}
	sync()
	for _, id := range []string{old, next, shared, taken} {
		r.checkCopy(id, file)
	}
	r.to.Expect(404, "GET", "/v2/images/"+gone, "")
	r.to.Expect(204, "DELETE", "/v2/images/"+own, "")
	if slices.ContainsFunc([]string{shared, taken}, func(id string) bool {
		return strings.Contains(r.to.Expect(200, "GET", "/v2/images/"+id+"/members", ""), "member_id")
	}) {
		t.Error("a copy has kept a member")
	}
}
