package compat

import (
	"net/url"
	"strings"
)

// lists requests lists of the same images with all filters, orders and markers.
func lists() (all []sequence) {
	images := join(
		active(1, "shared", `"tags": ["a", "b"], "color": "red", "min_ram": 5, "os_distro": "debian"`),
		queued(2, "private", `"tags": ["a"], "color": "blue", "min_disk": 7`),
		active(3, "public", `"os_hidden": true, "protected": true`),
		queued(4, "community", `"tags": ["b"]`),
		root.create(`{"id": "ID5", "name": null, "owner": "q", "visibility": "public"}`),
		root.create(`{"id": "ID6", "name": "a,b", "owner": "q", "visibility": "shared", "disk_format": "iso", "container_format": "bare"}`),
		cat.post("/v2/images/ID6/members", `{"member": "p"}`),
		root.create(`{"id": "ID7", "name": "a", "owner": "q", "visibility": "shared"}`),
		cat.post("/v2/images/ID7/members", `{"member": "p"}`),
		ann.put("/v2/images/ID7/members/p", `{"status": "accepted"}`),
	)
	ask := func(name string, queries ...string) {
		steps := images
		for _, q := range queries {
			steps = append(steps[:len(steps):len(steps)], ann.get("/v2/images?"+q), root.get("/v2/images?"+q))
		}
		all = append(all, named("list by "+name, steps))
	}
	ask("limit", "", "limit=1", "limit=0", "limit=-1", "limit=x", "limit=", "limit=1.5", "limit=1000000", "limit=2&limit=1", "limit=%201")
	ask("marker", "marker=ID3", "marker=ID3&limit=1", "marker=x", "marker=", "marker=00000000-0000-4000-8000-000000000000", "marker=ID7", "marker=ID1", "marker=ID4", "marker=ID5&sort_key=name", "marker=ID5&sort=size:asc,id:desc&limit=2")
	ask("page links", "limit=1&tag=a", "limit=1&name=in:image%201,a", "limit=1&sort=name:asc", "limit=2&sort_key=name&sort_dir=asc", "limit=1&color=red", "limit=1&visibility=public", "limit=1&tag=a&tag=b", "limit=1&x=%C3%BC%20y%26z", "limit=1&owner=p&marker=ID7")
	ask("sort_key", "sort_key=name", "sort_key=name&sort_dir=asc", "sort_key=color", "sort_key=name&sort_dir=up", "sort_key=name&sort_key=size&sort_key=id&sort_dir=asc&sort_dir=desc", "sort_key=size&sort_key=name&sort_dir=asc", "sort_key=name&sort_key=id&sort_dir=asc&sort_dir=desc",
		"sort_key=", "sort_dir=asc", "sort_dir=", "sort_key=name&sort_key=name", "sort_key=min_disk", "sort_key=owner", "sort_key=disk_format&sort_dir=asc", "sort_key=status&sort_key=id", "sort_key=NAME", "sort_key=name&sort_dir=ASC", "sort_key=name&sort_dir=asc&sort_dir=asc")
	ask("sort", "sort=name:asc,size", "sort=name&sort_key=name", "sort=name&sort_dir=asc", "sort=name:up", "sort=", "sort=color", "sort=name,name", "sort=name:asc&sort=size:desc", "sort=size,id:asc", "sort=name:", "sort=:asc", "sort=name%20:asc", "sort=status,container_format:asc,id")
	ask("name", "name=image%201", "name=in:a,image%201", "name=in:%22a,b%22,a", "name=foo:x", "name=in:%22a", "name=in:", "name=in:a,", "name=in:%22a%22b", "name=in:a%22b%22", "name=", "name=A", "name=eq:a", "name=neq:a", "name=a:b", "name=2026-12-17T15:00:00", "name=a&name=x")
	ask("id", "id=ID1", "id=in:ID1,ID2", "id=x", "id=in:"+strings.Repeat("ID3,", 30)+"ID4", "id="+strings.ToUpper("abcdef00-0000-4000-8000-000000000000"))
	ask("format and status", "status=active", "status=queued", "status=in:active,queued", "status=bogus", "disk_format=raw", "disk_format=in:raw,iso", "disk_format=x", "container_format=bare", "container_format=in:bare,ovf", "status=deleted", "deleted=true", "deleted=false", "status=ACTIVE")
	ask("time", "created_at=gt:2000-01-01T00:00:00Z", "created_at=gte:2000-01-01T00:00:00Z", "created_at=lt:2000-01-01T00:00:00Z", "created_at=lte:2100-01-01T00:00:00Z", "created_at=neq:2000-01-01T00:00:00Z", "created_at=eq:2000-01-01T00:00:00Z", "created_at=2000-01-01T00:00:00Z",
		"created_at=x", "created_at=about:2000-01-01", "created_at=", "created_at=gt:", "updated_at=gt:2000-01-01", "updated_at=in:2000-01-01T00:00:00Z", "changes-since=2000-01-01", "updated_at=gt:2000-01-01T00:00:00.123456Z")
	ask("time formats", "created_at=gt:2016-12-17%2015:00:00", "updated_at=lte:20161217T1500", "created_at=2016-12", "created_at=201612", "created_at=neq:2016-02-30", "updated_at=gt:2016-12-17T15:00:00%2B24:00", "updated_at=gt:2016-12-17T15:00:00%2B01:00", "updated_at=gt:2016-12-17T15", "updated_at=gt:2016-W50-1", "updated_at=gt:2016-350", "updated_at=gt:1480000000", "updated_at=gt:2016-12-17T24:00:00Z", "updated_at=gt:2016-12-17t15:00:00z")
	ask("size", "size_min=1", "size_min=10&size_max=10", "size_max=9", "size_min=x", "size_min=", "size_min=-1", "size_min=1.5", "size=10", "size=x", "size_max=99999999999999999999", "size_min=in:1,2")
	ask("min_ram and min_disk", "min_ram=5", "min_ram=0", "min_ram=x", "min_ram_min=5", "min_ram_max=4", "min_disk_min=x", "min_disk_max=6", "min_disk=7", "min_disk=gt:1", "virtual_size=10", "virtual_size_min=1")
	ask("visibility", "visibility=public", "visibility=private", "visibility=shared", "visibility=community", "visibility=all", "visibility=x", "visibility=", "visibility=Public", "visibility=public&visibility=private", "is_public=true", "is_public=none")
	ask("member_status", "member_status=all", "member_status=pending", "member_status=accepted", "member_status=rejected", "member_status=x", "member_status=", "member_status=all&visibility=shared", "member_status=pending&visibility=shared", "member_status=accepted&visibility=private", "visibility=shared&member_status=all&owner=q")
	ask("flags", "protected=true", "protected=false", "protected=True", "protected=1", "protected=", "os_hidden=true", "os_hidden=false", "os_hidden=True", "os_hidden=1", "os_hidden=")
	ask("tag", "tag=a", "tag=a&tag=b", "tag=A", "tag=", "tag=x", "tag=a,b", "tag="+long256[1:], "tag="+long256, "tags=a", "tag=%F0%9F%9A%80")
	ask("property", "color=red", "color=RED", "color=", "colour=red", "color=red&os_distro=debian", "color=in:red,blue", "color=gt:1", "os_distro=debian", "property-color=red", "x=%F0%9F%9A%80", "color=red&color=blue", long256+"=x", "%00=x", "color=%00", "color=%FF")
	ask("other attributes", "owner=p", "owner=q", "owner=", "checksum=x", "checksum=781e5e245d69b566979b86e28d23f2c7", "os_hash_algo=sha512", "os_hash_value=x", "schema=x", "self=x", "file=x", "locations=x", "stores=main", "direct_url=x", "checksum=in:x,y", "tag_x=y", "unknown")
	all = append(all, named("list of a project without images", images, dan.get("/v2/images"), dan.get("/v2/images?visibility=shared"), dan.get("/v2/images?visibility=private"), svc.get("/v2/images"), eve.get("/v2/images")))
	all = append(all, named("a marker of a deleted image", images, ann.remove("/v2/images/ID2"), ann.get("/v2/images?marker=ID2"), root.get("/v2/images?marker=ID2")))
	return append(all, named("a very long query", ann.get("/v2/images?name="+url.QueryEscape(strings.Repeat("x ", 3000)))))
}
