package api

import (
	"encoding/json"
	"fmt"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/api/jsonpatch"
	"glimpse/registry/image"
)

// Clients send any type or none: curl -d sends the type of a form. Glance checks the type
// only for patches and image data.
func TestContentTypeOfJSONBodyIsIgnored(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	for i, kind := range []string{"", "application/x-www-form-urlencoded", "text/plain", "application/octet-stream", "application/json; charset=utf-8", "garbage"} {
		if r := n.request(memberToken, "POST", "/v2/images", `{"name": "x"}`, "Content-Type", kind); r.code != 201 {
			t.Errorf("create with %q: %d %s", kind, r.code, r.body)
		}
		project := fmt.Sprintf("p%d", i)
		if r := n.request(memberToken, "POST", "/v2/images/"+id+"/members", `{"member": "`+project+`"}`, "Content-Type", kind); r.code != 200 {
			t.Errorf("share with %q: %d %s", kind, r.code, r.body)
		}
		if r := n.request("dan:"+project+":member,reader", "PUT", "/v2/images/"+id+"/members/"+project, `{"status": "accepted"}`, "Content-Type", kind); r.code != 200 {
			t.Errorf("accept with %q: %d %s", kind, r.code, r.body)
		}
		if r := n.request(memberToken, "PATCH", "/v2/images/"+id, `[]`, "Content-Type", kind); r.code != 415 || r.header.Get("Accept-Patch") == "" {
			t.Errorf("patch with %q: %d %s", kind, r.code, r.body)
		}
	}
}

// Glance's schema allows null for these properties, and refuses "".
func TestKernelAndRamdiskIDsMayBeNull(t *testing.T) {
	n := newNode(t, nil)
	const id = "5F2E4A8C-0000-4000-8000-00000000000a"
	for value, ok := range map[string]bool{`null`: true, `"` + id + `"`: true, `""`: false, `"x"`: false, `1`: false} {
		for _, name := range []string{"kernel_id", "ramdisk_id"} {
			shown := func(what string, r response, want int) {
				t.Helper()
				if !ok {
					want = 400
				}
				if r.code != want {
					t.Errorf("%s %s=%s: %d %s", what, name, value, r.code, r.body)
				}
				if !ok || r.code != want {
					return
				}
				v := r.decodeJSON(t)
				if images, list := v["images"].([]any); list {
					v = images[0].(map[string]any)
				}
				got, there := v[name]
				if b, _ := json.Marshal(got); !there || string(b) != value {
					t.Errorf("%s %s=%s: shown as %s", what, name, value, b)
				}
			}
			made := n.postImage(memberToken, `{"name": "made", "`+name+`": `+value+`}`)
			shown("create", made, 201)
			if ok {
				shown("show", n.get(memberToken, "/v2/images/"+made.decodeJSON(t)["id"].(string)), 200)
				shown("list", n.get(memberToken, "/v2/images?limit=1&id="+made.decodeJSON(t)["id"].(string)), 200)
			}
			at := n.newImage(memberToken, "")
			shown("add", n.patch(memberToken, at, `[{"op": "add", "path": "/`+name+`", "value": `+value+`}]`), 200)
			if ok {
				shown("replace", n.patch(memberToken, at, `[{"op": "replace", "path": "/`+name+`", "value": `+value+`}]`), 200)
				r := n.patch(memberToken, at, `[{"op": "remove", "path": "/`+name+`"}]`)
				if _, there := r.decodeJSON(t)[name]; r.code != 200 || there {
					t.Errorf("remove %s: %d %s", name, r.code, r.body)
				}
			}
		}
	}
	for _, name := range []string{"instance_uuid", "os_distro", "anything"} {
		if r := n.postImage(memberToken, `{"`+name+`": null}`); r.code != 400 {
			t.Errorf("%s: null gives %d", name, r.code)
		}
		if r := n.postImage(memberToken, `{"`+name+`": ""}`); r.code != 201 {
			t.Errorf(`%s: "" gives %d`, name, r.code)
		}
	}
}

// Glance has no rule for combinations of formats.
func TestAllFormatCombinationsAreAccepted(t *testing.T) {
	n := newNode(t, nil)
	l := image.DefaultLimits()
	for _, container := range append(l.ContainerFormats, "") {
		for _, disk := range append(l.DiskFormats, "") {
			word := func(s string) string {
				if s == "" {
					return "null"
				}
				return `"` + s + `"`
			}
			r := n.postImage(memberToken, `{"disk_format": `+word(disk)+`, "container_format": `+word(container)+`}`)
			if r.code != 201 {
				t.Errorf("create %s in %s: %d %s", disk, container, r.code, r.body)
				continue
			}
			id := n.postImage(memberToken, `{}`).decodeJSON(t)["id"].(string)
			r = n.patch(memberToken, id, `[{"op": "replace", "path": "/container_format", "value": `+word(container)+`}, {"op": "add", "path": "/disk_format", "value": `+word(disk)+`}]`)
			if r.code != 200 {
				t.Errorf("patch to %s in %s: %d %s", disk, container, r.code, r.body)
			}
		}
	}
}

// An image may contain values that Glance or an earlier configuration allowed.
func TestInvalidStoredValuesDoNotBlockOtherChanges(t *testing.T) {
	n := newNode(t, nil)
	id := n.newImage(memberToken, "")
	floppy, kernel := "floppy", "no UUID"
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error {
		m.DiskFormat, m.ContainerFormat, m.Properties = &floppy, &floppy, map[string]string{"kernel_id": kernel}
		return nil
	})
	testkit.Must(t, err)
	if r := n.patch(memberToken, id, `[{"op": "replace", "path": "/name", "value": "new"}]`); r.code != 200 || r.decodeJSON(t)["disk_format"] != "floppy" {
		t.Errorf("rename: %d %s", r.code, r.body)
	}
	if r := n.request(memberToken, "PUT", "/v2/images/"+id+"/tags/t", ""); r.code != 204 {
		t.Errorf("tag: %d %s", r.code, r.body)
	}
	for _, bad := range []string{`{"op": "replace", "path": "/disk_format", "value": "tape"}`, `{"op": "replace", "path": "/min_ram", "value": -1}`, `{"op": "replace", "path": "/visibility", "value": "x"}`} {
		if r := n.request(memberToken, "PATCH", "/v2/images/"+id, "["+bad+"]", "Content-Type", jsonpatch.MediaTypeV21); r.code != 400 {
			t.Errorf("%s: %d", bad, r.code)
		}
	}
}
