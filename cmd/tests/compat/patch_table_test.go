package compat

import "fmt"

// patches sends JSON patches of both formats.
func patches() (all []sequence) {
	with := `"color": "red", "tags": ["a"], "kernel_id": null`
	for _, body := range []string{
		``, `[]`, `{}`, `null`, `[`, `[1]`, `[null]`, `[{}]`, `[[]]`, `[{"op": "add"}]`, `[{"path": "/x"}]`, `[{"op": "add", "path": "/x"}]`, `[{"op": "add", "path": 1, "value": "x"}]`, `[{"op": 1, "path": "/x", "value": "x"}]`,
		`[{"op": "test", "path": "/name", "value": "n"}]`, `[{"op": "move", "from": "/color", "path": "/x"}]`, `[{"op": "copy", "from": "/color", "path": "/x"}]`, `[{"op": "ADD", "path": "/x", "value": "y"}]`,
		`[{"op": "add", "path": "name", "value": "n"}]`, `[{"op": "add", "path": "", "value": "n"}]`, `[{"op": "add", "path": "/", "value": "n"}]`, `[{"op": "add", "path": "/a/b", "value": "n"}]`, `[{"op": "add", "path": "//a", "value": "n"}]`, `[{"op": "add", "path": "/a/", "value": "n"}]`,
		`[{"op": "add", "path": "/a~1b", "value": "n"}]`, `[{"op": "add", "path": "/a~0b", "value": "n"}]`, `[{"op": "add", "path": "/a~b", "value": "n"}]`, `[{"op": "add", "path": "/a~2b", "value": "n"}]`, `[{"op": "add", "path": "/a~01b", "value": "n"}]`, `[{"op": "add", "path": "/a b", "value": "n"}]`,
		`[{"op": "replace", "path": "/name", "value": "n"}]`, `[{"op": "add", "path": "/name", "value": "n"}]`, `[{"op": "replace", "path": "/name", "value": null}]`, `[{"op": "replace", "path": "/name", "value": 1}]`, `[{"op": "remove", "path": "/name"}]`, `[{"op": "replace", "path": "/name", "value": "` + long256 + `"}]`,
		`[{"op": "replace", "path": "/name", "value": "🚀"}]`, `[{"op": "add", "path": "/x", "value": "🚀"}]`,
		`[{"op": "add", "path": "/color", "value": "blue"}]`, `[{"op": "replace", "path": "/color", "value": "blue"}]`, `[{"op": "remove", "path": "/color"}]`, `[{"op": "remove", "path": "/color", "value": "x"}]`, `[{"op": "replace", "path": "/missing", "value": "x"}]`, `[{"op": "remove", "path": "/missing"}]`,
		`[{"op": "add", "path": "/x", "value": 1}]`, `[{"op": "add", "path": "/x", "value": null}]`, `[{"op": "add", "path": "/x", "value": ""}]`, `[{"op": "add", "path": "/x", "value": []}]`, `[{"op": "add", "path": "/` + long256 + `", "value": "x"}]`, `[{"op": "add", "path": "/x", "value": "y", "other": 1}]`,
		`[{"op": "add", "path": "/x", "value": "1"}, {"op": "replace", "path": "/x", "value": "2"}, {"op": "remove", "path": "/x"}]`, `[{"op": "add", "path": "/x", "value": "1"}, {"op": "remove", "path": "/missing"}]`, `[{"op": "remove", "path": "/color"}, {"op": "add", "path": "/color", "value": "new"}]`, `[{"op": "remove", "path": "/color"}, {"op": "remove", "path": "/color"}]`,
		`[{"op": "replace", "path": "/tags", "value": ["x", "y", "x"]}]`, `[{"op": "add", "path": "/tags", "value": ["x"]}]`, `[{"op": "remove", "path": "/tags"}]`, `[{"op": "replace", "path": "/tags", "value": []}]`, `[{"op": "replace", "path": "/tags", "value": "x"}]`, `[{"op": "replace", "path": "/tags", "value": null}]`, `[{"op": "add", "path": "/tags/-", "value": "x"}]`, `[{"op": "remove", "path": "/tags/0"}]`, `[{"op": "replace", "path": "/tags", "value": ["` + long256 + `"]}]`,
		`[{"op": "replace", "path": "/min_ram", "value": 5}]`, `[{"op": "replace", "path": "/min_ram", "value": -5}]`, `[{"op": "replace", "path": "/min_ram", "value": "5"}]`, `[{"op": "replace", "path": "/min_disk", "value": 2147483648}]`, `[{"op": "remove", "path": "/min_ram"}]`, `[{"op": "replace", "path": "/min_disk", "value": null}]`,
		`[{"op": "replace", "path": "/protected", "value": true}]`, `[{"op": "replace", "path": "/protected", "value": "x"}]`, `[{"op": "remove", "path": "/protected"}]`, `[{"op": "replace", "path": "/os_hidden", "value": true}]`, `[{"op": "remove", "path": "/os_hidden"}]`, `[{"op": "add", "path": "/os_hidden", "value": "true"}]`,
		`[{"op": "replace", "path": "/visibility", "value": "private"}]`, `[{"op": "replace", "path": "/visibility", "value": "community"}]`, `[{"op": "replace", "path": "/visibility", "value": "public"}]`, `[{"op": "replace", "path": "/visibility", "value": "x"}]`, `[{"op": "remove", "path": "/visibility"}]`, `[{"op": "replace", "path": "/visibility", "value": null}]`,
		`[{"op": "replace", "path": "/owner", "value": "p"}]`, `[{"op": "replace", "path": "/owner", "value": "q"}]`, `[{"op": "replace", "path": "/owner", "value": null}]`, `[{"op": "remove", "path": "/owner"}]`,
		`[{"op": "replace", "path": "/disk_format", "value": "qcow2"}]`, `[{"op": "replace", "path": "/disk_format", "value": "x"}]`, `[{"op": "replace", "path": "/disk_format", "value": null}]`, `[{"op": "remove", "path": "/disk_format"}]`, `[{"op": "replace", "path": "/container_format", "value": "ovf"}]`, `[{"op": "replace", "path": "/container_format", "value": null}]`, `[{"op": "remove", "path": "/container_format"}]`,
		`[{"op": "replace", "path": "/kernel_id", "value": null}]`, `[{"op": "replace", "path": "/kernel_id", "value": ""}]`, `[{"op": "remove", "path": "/kernel_id"}]`, `[{"op": "add", "path": "/ramdisk_id", "value": null}]`, `[{"op": "add", "path": "/kernel_id", "value": "x"}]`,
		`[{"op": "replace", "path": "/locations", "value": []}]`, `[{"op": "add", "path": "/locations/-", "value": {"url": "http://127.0.0.1/x", "metadata": {}}}]`, `[{"op": "remove", "path": "/locations/0"}]`, `[{"op": "remove", "path": "/locations"}]`,
		`[{"op": "add", "path": "/os_glance_x", "value": "n"}]`, `[{"op": "remove", "path": "/os_glance_x"}]`, `[{"op": "add", "path": "/deleted", "value": "n"}]`, `[{"op": "add", "path": "/location", "value": "n"}]`, `[{"op": "add", "path": "/properties", "value": {"a": "b"}}]`, `[{"op": "add", "path": "/properties", "value": "b"}]`,
	} {
		all = append(all, named("patch a queued image "+body, queued(1, "shared", with), ann.patch(body), ann.get("/v2/images/ID1")))
	}
	for _, name := range []string{"id", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at", "direct_url", "self", "file", "schema", "stores"} {
		steps := active(1, "shared", "")
		for _, op := range []string{"add", "replace", "remove"} {
			steps = append(steps, ann.patch(fmt.Sprintf(`[{"op": %q, "path": "/%s", "value": "x"}]`, op, name)), root.patch(fmt.Sprintf(`[{"op": %q, "path": "/%s", "value": null}]`, op, name)))
		}
		all = append(all, named("patch the read-only attribute "+name, steps))
	}
	for _, body := range []string{
		`[{"add": "/x", "value": "y"}]`, `[{"add": "/color", "value": "y"}]`, `[{"replace": "/color", "value": "y"}]`, `[{"replace": "/x", "value": "y"}]`, `[{"remove": "/color"}]`, `[{"remove": "/x"}]`, `[{"add": "/x"}]`, `[{"op": "add", "path": "/x", "value": "y"}]`, `[{"add": "/x", "replace": "/y", "value": "z"}]`, `[{"test": "/x", "value": "y"}]`,
		`[{"replace": "/name", "value": "y"}]`, `[{"add": "/name", "value": "y"}]`, `[{"remove": "/name"}]`, `[{"replace": "/tags", "value": ["x"]}]`, `[{"add": "/tags", "value": ["x"]}]`, `[{"replace": "x", "value": "y"}]`, `[]`, `{}`, `[{}]`, `[{"value": "x"}]`, `[{"replace": "/status", "value": "y"}]`,
	} {
		all = append(all, named("patch in the old format "+body, queued(1, "shared", with), ann.do("PATCH", "/v2/images/ID1", body, "Content-Type", v20), ann.get("/v2/images/ID1")))
	}
	body := `[{"op": "replace", "path": "/name", "value": "n"}]`
	for _, media := range []string{"", jsonMedia, "application/openstack-images-v2.2-json-patch", "application/json-patch+json", v21 + "; charset=utf-8", "Application/OpenStack-images-v2.1-json-patch", v21 + " ", "text/plain"} {
		all = append(all, named("patch with type "+media, queued(1, "shared", ""), ann.do("PATCH", "/v2/images/ID1", body, "Content-Type", media), ann.do("PATCH", "/v2/images/nope", body, "Content-Type", media)))
	}
	for _, body := range []string{
		`[{"op": "replace", "path": "/disk_format", "value": "qcow2"}]`, `[{"op": "replace", "path": "/disk_format", "value": "raw"}]`, `[{"op": "replace", "path": "/container_format", "value": "ovf"}]`, `[{"op": "remove", "path": "/disk_format"}]`, `[{"op": "replace", "path": "/min_ram", "value": 5}]`, `[{"op": "replace", "path": "/protected", "value": true}]`,
	} {
		all = append(all, named("patch an active image "+body, active(1, "shared", ""), ann.patch(body), root.patch(body), ann.action("deactivate"), ann.patch(body), ann.get("/v2/images/ID1")))
	}
	for _, tag := range []string{"t", "a%20b", "%C3%BC", "T", long256[1:], long256, "%F0%9F%9A%80", "a%2Fb", "a.b", "%00", "."} {
		path := "/v2/images/ID1/tags/" + tag
		all = append(all, named("tag "+tag, queued(1, "shared", `"tags": ["a"]`), ann.do("PUT", path, ""), ann.do("PUT", path, ""), ann.get("/v2/images/ID1"), ben.do("PUT", path, ""), ann.do("PUT", path, "a body"), ann.get(path), ann.remove(path), ann.remove(path), ann.do("PUT", "/v2/images/nope/tags/"+tag, ""), ann.remove("/v2/images/nope/tags/"+tag)))
	}
	return all
}
