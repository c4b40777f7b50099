package compat

import (
	"fmt"
	"strings"
)

var long256 = strings.Repeat("a", 256)

// creation creates images with all kinds of values.
func creation() (all []sequence) {
	for _, body := range []string{
		``, `{}`, `[]`, `"x"`, `null`, `1`, `{`, `{"a": "b",}`,
		`{"id": "x"}`, `{"id": 1}`, `{"id": null}`, `{"id": ""}`, `{"id": "ABCDEF00-0000-4000-8000-000000000000"}`, `{"id": "00000000000040008000000000000000"}`,
		`{"name": null}`, `{"name": ""}`, `{"name": 1}`, `{"name": "` + long256[1:] + `"}`, `{"name": "` + long256 + `"}`, `{"name": "\u00fc\u4e2d"}`, `{"name": "🚀"}`, `{"name": " a "}`, `{"name": "a\u0000b"}`,
		`{"visibility": "private"}`, `{"visibility": "public"}`, `{"visibility": "community"}`, `{"visibility": "all"}`, `{"visibility": null}`, `{"visibility": 1}`, `{"visibility": "Shared"}`,
		`{"protected": true}`, `{"protected": "true"}`, `{"protected": 1}`, `{"protected": null}`, `{"os_hidden": true}`, `{"os_hidden": "false"}`, `{"os_hidden": null}`,
		`{"min_disk": 0}`, `{"min_disk": 2147483647}`, `{"min_disk": 2147483648}`, `{"min_disk": -1}`, `{"min_disk": "1"}`, `{"min_disk": 1.5}`, `{"min_disk": 1.0}`, `{"min_disk": null}`, `{"min_disk": true}`,
		`{"min_ram": 2147483647}`, `{"min_ram": 2147483648}`, `{"min_ram": -1}`, `{"min_ram": ""}`, `{"min_ram": null}`, `{"min_ram": 1e3}`,
		`{"disk_format": null}`, `{"disk_format": "floppy"}`, `{"disk_format": ""}`, `{"disk_format": "RAW"}`, `{"disk_format": 1}`, `{"container_format": null}`, `{"container_format": "box"}`, `{"container_format": ""}`,
		`{"disk_format": "ari", "container_format": "ami"}`, `{"disk_format": "ami", "container_format": "bare"}`, `{"disk_format": "ami"}`, `{"container_format": "aki"}`, `{"disk_format": "ploop", "container_format": "compressed"}`,
		`{"tags": []}`, `{"tags": ["a", "a", "b"]}`, `{"tags": ["b", "a"]}`, `{"tags": "a"}`, `{"tags": null}`, `{"tags": [1]}`, `{"tags": [""]}`, `{"tags": ["` + long256[1:] + `"]}`, `{"tags": ["` + long256 + `"]}`, `{"tags": ["A", "a"]}`, `{"tags": ["a b", "a/b"]}`,
		`{"owner": "p"}`, `{"owner": "q"}`, `{"owner": null}`, `{"owner": ""}`, `{"owner": 1}`, `{"owner": "` + long256 + `"}`,
		`{"color": "red"}`, `{"color": ""}`, `{"color": 1}`, `{"color": null}`, `{"color": ["red"]}`, `{"color": {"a": "b"}}`, `{"color": true}`, `{"": "red"}`, `{"a b": "c"}`, `{"a/b": "c"}`, `{"` + long256[1:] + `": "c"}`, `{"` + long256 + `": "c"}`, `{"Color": "red", "color": "blue"}`,
		`{"properties": {"a": "b"}}`, `{"properties": "x"}`, `{"description": "` + strings.Repeat("d", 2000) + `"}`, `{"members": "x"}`, `{"is_public": "True"}`, `{"instance_uuid": "x"}`, `{"instance_uuid": "00000000-0000-4000-8000-000000000000"}`,
		`{"kernel_id": null, "ramdisk_id": null}`, `{"kernel_id": ""}`, `{"kernel_id": "x"}`, `{"kernel_id": "00000000-0000-4000-8000-000000000000"}`, `{"ramdisk_id": "x"}`,
		`{"cinder_encryption_key_deletion_policy": "x"}`, `{"cinder_encryption_key_deletion_policy": "do_not_delete"}`, `{"cinder_encryption_key_deletion_policy": "on_image_deletion"}`, `{"cinder_encryption_key_id": "x"}`,
		`{"os_distro": "debian", "os_version": "12", "architecture": "x86_64", "hw_disk_bus": "scsi"}`, `{"os_type": "BeOS"}`, `{"hypervisor_type": "x"}`, `{"vm_mode": "x"}`,
		`{"locations": []}`, `{"locations": [{"url": "http://127.0.0.1/x", "metadata": {}}]}`, `{"location": "x"}`, `{"deleted": true}`, `{"deleted": "x"}`, `{"deleted_at": "x"}`,
		`{"os_glance_x": "y"}`, `{"os_glance_importing_to_stores": ""}`, `{"OS_GLANCE_X": "y"}`, `{"os_glance": "y"}`,
	} {
		all = append(all, named("create "+body, ann.create(body), ann.get("/v2/images/NEW")))
	}
	for _, name := range []string{"status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at", "direct_url", "self", "file", "schema", "stores"} {
		for _, value := range []string{`"x"`, `null`, `1`, `"active"`} {
			all = append(all, named("create with a read-only attribute", ann.create(fmt.Sprintf(`{%q: %s}`, name, value))))
		}
	}
	for _, who := range anyone {
		for _, body := range []string{`{}`, `{"visibility": "public"}`, `{"visibility": "community"}`, `{"visibility": "private", "owner": "p"}`, `{"owner": "q"}`, `{"owner": null}`} {
			all = append(all, named("create as "+who.name, who.create(body)))
		}
	}
	for _, media := range []string{"", "application/x-www-form-urlencoded", "text/plain", "application/json; charset=utf-8", "application/json; charset=latin1", v21, octets} {
		all = append(all, named("create with type "+media, ann.do("POST", "/v2/images", `{"name": "x"}`, "Content-Type", media)))
	}
	return append(all,
		named("create with an id twice", ann.create(`{"id": "ID1"}`), ann.create(`{"id": "ID1"}`), cat.create(`{"id": "ID1"}`)),
		named("create with the id of a deleted image", ann.create(`{"id": "ID1"}`), ann.remove("/v2/images/ID1"), ann.create(`{"id": "ID1"}`), root.get("/v2/images/ID1")),
	)
}
