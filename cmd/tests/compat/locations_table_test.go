package compat

import (
	"crypto/sha512"
	"fmt"
	"strings"
)

// locations changes the locations of images.
func locations() (all []sequence) {
	const url = `"http://127.0.0.1:1/x"`
	change := func(op, path, value string) string {
		if value != "" {
			value = `, "value": ` + value
		}
		return fmt.Sprintf(`[{"op": %q, "path": "/locations%s"%s}]`, op, path, value)
	}
	for _, body := range []string{
		change("replace", "", "[]"), change("replace", "", "null"), change("replace", "", `"x"`), change("replace", "", "[{}]"), change("remove", "", ""), change("remove", "/0", ""), change("remove", "/1", ""), change("remove", "/-", ""), change("remove", "/x", ""), change("remove", "/-1", ""),
		change("add", "/-", `{"url": "file:///etc/passwd", "metadata": {}}`), change("add", "/-", `{"url": "filesystem:///etc/passwd", "metadata": {}}`), change("add", "/-", `{"url": "swift+config://x/y/z", "metadata": {}}`), change("add", "/-", `{"url": "x", "metadata": {}}`), change("add", "/-", `{"url": "", "metadata": {}}`),
		change("add", "/-", `{"url": `+url+`}`), change("add", "/-", `{"metadata": {}}`), change("add", "/-", `{"url": `+url+`, "metadata": "x"}`), change("add", "/-", `{"url": `+url+`, "metadata": null}`), change("add", "/-", `{"url": 1, "metadata": {}}`), change("add", "/-", `"x"`), change("add", "/-", `[]`), change("add", "/x", `{"url": `+url+`, "metadata": {}}`),
		change("add", "/-", `{"url": `+url+`, "metadata": {}}`), change("add", "/0", `{"url": `+url+`, "metadata": {}}`), change("add", "/-", `{"url": `+url+`, "metadata": {}, "validation_data": {}}`), change("add", "/-", `{"url": `+url+`, "metadata": {}, "validation_data": {"os_hash_algo": "md5", "os_hash_value": "x"}}`),
		change("replace", "/0", `{"url": `+url+`, "metadata": {}}`), change("add", "", `[{"url": `+url+`, "metadata": {}}]`), change("replace", "", `[{"url": `+url+`, "metadata": {}}]`),
	} {
		all = append(all,
			named("locations of an active image "+body, active(1, "shared", ""), ann.patch(body), root.patch(body), ann.get("/v2/images/ID1"), root.get("/v2/images/ID1")),
			named("locations of a queued image "+body, queued(1, "shared", ""), ann.patch(body), root.get("/v2/images/ID1")),
		)
	}
	for _, who := range anyone {
		all = append(all, named("visible locations for "+who.name, active(1, "community", ""), who.get("/v2/images/ID1"), who.get("/v2/images?visibility=community"), ann.action("deactivate"), who.get("/v2/images/ID1")))
	}
	all = append(all, reachableLocations()...)
	return append(all,
		named("create with locations", ann.create(`{"locations": []}`), ann.create(`{"locations": "x"}`), ann.create(`{"locations": [{"url": `+url+`, "metadata": {}}]}`), ann.create(`{"locations": [{"url": "file:///etc/passwd", "metadata": {}}]}`)),
	)
}

// reachableLocations adds locations on a web server that serves the same content as a to f, and
// nothing as empty.
func reachableLocations() (all []sequence) {
	image := func(more string) request {
		return ann.create(`{"id": "ID1", "disk_format": "raw", "container_format": "bare"` + more + `}`)
	}
	at := func(name, more string) string {
		return `{"url": "WEB/` + name + `", "metadata": {"store": "web"}` + more + `}`
	}
	add := func(to, value string) request {
		return ann.patch(`[{"op": "add", "path": "/locations/` + to + `", "value": ` + value + `}]`)
	}
	replace := func(value string) request {
		return ann.patch(`[{"op": "replace", "path": "/locations", "value": ` + value + `}]`)
	}
	remove := func(at string) request { return root.patch(`[{"op": "remove", "path": "/locations/` + at + `"}]`) }
	hash := fmt.Sprintf("%x", sha512.Sum512([]byte(content)))
	claim := func(data string) string { return `, "validation_data": {` + data + `}` }
	for _, value := range []string{
		at("a", ""), at("missing", ""), at("empty", ""), `{"url": "WEB/a", "metadata": {}}`, `{"url": "WEB/a", "metadata": {"store": "main"}}`, `{"url": "WEB/a", "metadata": {"store": "attic"}}`, `{"url": "WEB/a", "metadata": {"color": "red"}}`, `{"url": "WEB/a"}`,
		`{"url": "http://localhost:1/x", "metadata": {}}`, `{"url": "http://127.1/x", "metadata": {}}`, `{"url": "http://[::1]/x", "metadata": {}}`, `{"url": "cinder://v", "metadata": {}}`, at(strings.Repeat("a", 255), ""),
		at("a", claim("")), at("a", claim(`"os_hash_algo": "sha512"`)), at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "aa"`)), at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "`+strings.Repeat("x", 128)+`"`)), at("a", claim(`"os_hash_algo": "sha256", "os_hash_value": "`+strings.Repeat("a", 64)+`"`)),
		at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "`+hash+`"`)), at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "`+hash+`", "checksum": "aa"`)), at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "`+hash+`", "x": "y"`)),
		at("a", claim(`"os_hash_algo": "sha512", "os_hash_value": "`+hash+`", "checksum": "`+strings.Repeat("x", 32)+`"`)),
	} {
		all = append(all,
			named("add location "+value, image(""), add("-", value), ann.get("/v2/images/ID1/file"), ann.upload("ID1", content), add("-", at("b", "")), add("-", value)),
			named("replace locations by "+value, image(""), replace("["+value+"]"), ann.get("/v2/images/ID1")),
		)
	}
	return append(all,
		named("order of locations", image(""), add("-", at("a", "")), add("0", at("b", "")), add("99", at("c", "")), add("-", at("d", "")), remove("0"), remove("9"), remove("-1"), replace("["+at("a", "")+", "+at("a", "")+"]"), replace("["+at("e", "")+"]"), replace("[]"), remove("0"), ann.get("/v2/images/ID1")),
		named("locations of a deactivated image", image(""), add("-", at("a", "")), ann.action("deactivate"), add("-", at("b", "")), remove("0"), ann.action("reactivate"), add("-", at("b", "")), remove("0")),
		named("locations in the old format", image(""), ann.do("PATCH", "/v2/images/ID1", `[{"add": "/locations/-", "value": `+at("f", "")+`}]`, "Content-Type", v20), ann.do("PATCH", "/v2/images/ID1", `[{"remove": "/locations/0"}]`, "Content-Type", v20)),
		named("create with a reachable location", image(`, "locations": [`+at("a", "")+`]`), ann.get("/v2/images/ID1/file"), ann.get("/v2/images/ID1")),
	)
}

// quotas exceeds small quotas.
func quotas() (all []sequence) {
	for _, body := range []string{`{"tags": ["a", "b", "c"]}`, `{"tags": ["a", "b", "c", "d"]}`, `{"a": "1", "b": "2", "c": "3"}`, `{"a": "1", "b": "2", "c": "3", "d": "4"}`, `{"os_distro": "1", "os_version": "2", "kernel_id": null, "architecture": "4"}`} {
		all = append(all, named("quota at create "+body, ann.create(body), root.create(body)))
	}
	full := queued(1, "shared", `"tags": ["a", "b", "c"], "a": "1", "b": "2", "c": "3"`)
	for _, body := range []string{
		`[{"op": "add", "path": "/d", "value": "4"}]`, `[{"op": "add", "path": "/c", "value": "4"}]`, `[{"op": "replace", "path": "/c", "value": "4"}]`, `[{"op": "remove", "path": "/c"}, {"op": "add", "path": "/d", "value": "4"}]`, `[{"op": "add", "path": "/d", "value": "4"}, {"op": "remove", "path": "/c"}]`, `[{"op": "add", "path": "/d", "value": "4"}, {"op": "remove", "path": "/d"}]`,
		`[{"op": "replace", "path": "/tags", "value": ["a", "b", "c", "d"]}]`, `[{"op": "replace", "path": "/tags", "value": ["d"]}]`, `[{"op": "replace", "path": "/name", "value": "n"}]`,
	} {
		all = append(all, named("quota at patch "+body, full, ann.patch(body), ann.get("/v2/images/ID1")))
	}
	return append(all,
		named("quota of tags", full, ann.do("PUT", "/v2/images/ID1/tags/c", ""), ann.do("PUT", "/v2/images/ID1/tags/d", ""), ann.remove("/v2/images/ID1/tags/a"), ann.do("PUT", "/v2/images/ID1/tags/d", ""), ann.get("/v2/images/ID1")),
		named("quota of members", queued(1, "shared", ""), ann.post(membersPath, `{"member": "q"}`), ann.post(membersPath, `{"member": "r"}`), ann.post(membersPath, `{"member": "r"}`), ann.post(membersPath, `{"member": "s"}`), ann.remove(membersPath+"/q"), ann.post(membersPath, `{"member": "s"}`), ann.get(membersPath)),
	)
}
