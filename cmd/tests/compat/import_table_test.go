package compat

import "fmt"

const (
	importPath = "/v2/images/ID1/import"
	tasksPath  = "/v2/images/ID1/tasks"
)

func (u user) stage(body string) request {
	return u.do("PUT", "/v2/images/ID1/stage", body, "Content-Type", octets)
}

func (u user) startImport(body string) request { return u.post(importPath, body) }

// settled shows ID1 after its import has ended.
func settled() []request {
	return []request{root.get("/v2/images/ID1").wait(), ann.get("/v2/images/ID1/file")}
}

const (
	direct   = `{"method": {"name": "glance-direct"}}`
	download = `{"method": {"name": "web-download", "uri": "WEB/a"}}`
	copying  = `{"method": {"name": "copy-image"}, "stores": ["spare"]}`
)

// imports stages and imports data, and copies images between stores.
func imports() (all []sequence) {
	image := queued(1, "shared", "")
	staged := join(image, ann.stage(content))
	for _, media := range []string{"", octets, jsonMedia, octets + "; x=y"} {
		all = append(all, named("stage with type "+media, image, ann.do("PUT", "/v2/images/ID1/stage", content, "Content-Type", media), ann.get("/v2/images/ID1")))
	}
	for _, body := range []string{
		"", "{}", "[]", "null", "{", `"x"`, `{"method": {}}`, `{"method": "glance-direct"}`, `{"method": null}`, `{"method": {"name": "nothing"}}`, `{"method": {"name": 1}}`, `{"method": {"uri": "WEB/a"}}`,
		direct, `{"method": {"name": "glance-direct"}, "color": "red"}`, `{"method": {"name": "glance-direct", "color": "red"}}`,
		`{"method": {"name": "glance-direct"}, "stores": ["spare"]}`, `{"method": {"name": "glance-direct"}, "stores": ["main", "spare"]}`, `{"method": {"name": "glance-direct"}, "stores": []}`, `{"method": {"name": "glance-direct"}, "stores": "main"}`, `{"method": {"name": "glance-direct"}, "stores": ["attic"]}`,
		`{"method": {"name": "glance-direct"}, "stores": ["main"], "all_stores": true}`, `{"method": {"name": "glance-direct"}, "stores": ["main"], "all_stores": false}`, `{"method": {"name": "glance-direct"}, "all_stores": "yes"}`, `{"method": {"name": "glance-direct"}, "stores": ["spare"], "all_stores_must_succeed": false}`, `{"method": {"name": "glance-direct"}, "stores": ["spare"], "all_stores_must_succeed": "x"}`,
		download, copying, `{"method": {"name": "glance-download", "glance_region": "r", "glance_image_id": "x"}}`,
	} {
		all = append(all, named("import of staged data "+body, staged, ann.startImport(body), settled(), ann.get(tasksPath)))
	}
	for _, body := range []string{
		direct, download, copying, `{"method": {"name": "web-download"}}`, `{"method": {"name": "web-download", "uri": ""}}`, `{"method": {"name": "web-download", "uri": null}}`, `{"method": {"name": "web-download", "uri": 1}}`,
		`{"method": {"name": "web-download", "uri": "x"}}`, `{"method": {"name": "web-download", "uri": "file:///etc/passwd"}}`, `{"method": {"name": "web-download", "uri": "ftp://127.0.0.1/x"}}`, `{"method": {"name": "web-download", "uri": "http://127.0.0.1:22/x"}}`, `{"method": {"name": "web-download", "uri": "http://127.0.0.2/x"}}`, `{"method": {"name": "web-download", "uri": "http://"}}`,
		`{"method": {"name": "web-download", "uri": "http://user:word@127.0.0.1/x"}}`, `{"method": {"name": "web-download", "uri": "http://[::1]/x"}}`,
		`{"method": {"name": "web-download", "uri": "WEB/a"}, "stores": ["spare"]}`, `{"method": {"name": "web-download", "uri": "WEB/a"}, "stores": ["main", "spare"]}`, `{"method": {"name": "web-download", "uri": "WEB/a"}, "stores": ["attic"]}`, `{"method": {"name": "web-download", "uri": "WEB/a"}, "stores": []}`,
	} {
		all = append(all, named("import to a queued image "+body, image, ann.startImport(body), settled()))
	}
	for _, body := range []string{
		direct, download, copying, `{"method": {"name": "copy-image"}}`, `{"method": {"name": "copy-image"}, "stores": ["main"]}`, `{"method": {"name": "copy-image"}, "stores": ["main", "spare"]}`, `{"method": {"name": "copy-image"}, "stores": []}`, `{"method": {"name": "copy-image"}, "stores": ["attic"]}`, `{"method": {"name": "copy-image"}, "stores": ["spare"], "all_stores_must_succeed": false}`,
	} {
		all = append(all, named("import to an active image "+body, active(1, "shared", ""), ann.startImport(body), root.startImport(body), settled(), root.get(tasksPath)))
	}
	for _, who := range anyone {
		for _, visibility := range []string{"shared", "community"} {
			name := visibility + " image, " + who.name + ": "
			all = append(all,
				named(name+"stage and import", queued(1, visibility, ""), who.stage(content), root.stage(content), who.startImport(direct), settled(), who.get(tasksPath).wait()),
				named(name+"copy", active(1, visibility, ""), who.startImport(copying), settled(), who.get(tasksPath).wait()),
			)
		}
	}
	for _, formats := range []string{`{"id": "ID1"}`, `{"id": "ID1", "disk_format": "raw"}`, `{"id": "ID1", "container_format": "bare"}`} {
		all = append(all, named("import to "+formats, ann.create(formats), ann.startImport(download), ann.stage(content), ann.startImport(direct), ann.patch(`[{"op": "replace", "path": "/disk_format", "value": "raw"}, {"op": "replace", "path": "/container_format", "value": "bare"}]`), ann.startImport(direct), settled()))
	}
	for _, store := range []string{"main", "spare", "web", "attic"} {
		steps := join(staged, ann.do("POST", importPath, direct, "Content-Type", jsonMedia, "X-Image-Meta-Store", store))
		if store == "main" || store == "spare" {
			steps = append(steps, settled()...)
		}
		all = append(all, named("import to store "+store, steps))
	}
	return append(all,
		named("staged data", staged, ann.get("/v2/images/ID1"), ann.get("/v2/images/ID1/file"), ann.stage("x"), ann.upload("ID1", "x"), ann.action("deactivate"), ann.get("/v2/images?status=uploading"), root.remove("/v2/stores/main/ID1"),
			ann.patch(`[{"op": "replace", "path": "/name", "value": "n"}]`), ann.patch(`[{"op": "replace", "path": "/disk_format", "value": "iso"}]`), ann.get(tasksPath), ann.remove("/v2/images/ID1"), ann.get("/v2/images/ID1")),
		named("stage nothing", image, ann.stage(""), ann.get("/v2/images/ID1"), ann.startImport(direct), settled()),
		named("stage data of an active image", active(1, "shared", ""), ann.stage("x")),
		named("stage data of a missing image", ann.do("PUT", "/v2/images/nope/stage", "x", "Content-Type", octets), ann.post("/v2/images/nope/import", direct), ann.get("/v2/images/nope/tasks"), ann.get("/v2/images/ID1/stage"), ann.get(importPath)),
		named("import twice", staged, ann.startImport(direct), settled(), ann.startImport(direct), ann.startImport(download), ann.get(tasksPath)),
		named("import with another type", staged, ann.do("POST", importPath, direct, "Content-Type", "text/plain"), settled()),
		named("tasks of a new image", image, ann.get(tasksPath), cat.get(tasksPath), ann.do("GET", tasksPath, "a body"), ann.post(tasksPath, "{}")),
	)
}

// tasks uses the tasks API, which only administrators may use.
func tasks() (all []sequence) {
	input := `"import_from": "WEB/a", "import_from_format": "raw", "image_properties": {"name": "x", "disk_format": "raw", "container_format": "bare"}`
	for _, who := range anyone {
		all = append(all, named("tasks for "+who.name, who.get("/v2/tasks?status=failure&type=import"), who.get("/v2/tasks/nope"), who.remove("/v2/tasks/nope"), who.post("/v2/tasks", "{}"), who.post("/v2/tasks", `{"type": "import"}`)))
	}
	for _, body := range []string{
		"", "{}", "[]", "{", "null", `{"type": "import"}`, `{"input": {}}`, `{"type": "import", "input": null}`, `{"type": "import", "input": "x"}`, `{"type": "import", "input": {}}`, `{"type": "export", "input": {}}`, `{"type": 1, "input": {}}`,
		`{"type": "import", "input": {"import_from": "file:///etc/passwd"}}`, `{"type": "import", "input": {"import_from": ""}}`, `{"type": "import", "input": {"import_from": "x"}}`, `{"type": "import", "input": {` + input + `}, "color": "red"}`,
	} {
		all = append(all, named("create task "+body, root.post("/v2/tasks", body)))
	}
	all = append(all, named("import task", root.post("/v2/tasks", `{"type": "import", "input": {`+input+`}, "status": "success"}`), root.get("/v2/tasks/NEW").wait()))
	for _, query := range []string{
		"limit=0", "limit=-1", "limit=x", "limit=", "marker=x", "marker=00000000-0000-4000-8000-000000000000", "sort_dir=up", "sort_key=color", "sort_key=name", "status=x", "status=pending&limit=5", "type=x", "type=api_image_import", "type=import&status=pending&sort_key=id&sort_dir=asc", "color=red&status=pending",
	} {
		all = append(all, named("tasks by "+query, root.get("/v2/tasks?"+query)))
	}
	return append(all, named("task schemas", ann.get("/v2/schemas/task"), ann.get("/v2/schemas/tasks")), named("methods of tasks", root.do("PATCH", "/v2/tasks", ""), root.do("PUT", "/v2/tasks/x", ""), root.do("GET", "/v2/tasks?status=failure", "a body")))
}

// caches uses the API for Glance's cache, which is off.
func caches() (all []sequence) {
	for _, who := range []user{ann, cat, root} {
		steps := active(1, "public", "")
		for _, r := range [][2]string{{"GET", "/v2/cache"}, {"DELETE", "/v2/cache"}, {"PUT", "/v2/cache/ID1"}, {"DELETE", "/v2/cache/ID1"}, {"PUT", "/v2/cache/nope"}, {"POST", "/v2/cache"}, {"GET", "/v2/cache/ID1"}, {"GET", "/v2/cached_images"}, {"GET", "/v2/queued_images"}} {
			steps = append(steps, who.do(r[0], r[1], ""))
		}
		all = append(all, named("cache for "+who.name, steps))
	}
	return all
}

// storage exceeds a quota of 25 bytes for each project.
func storage() []sequence {
	return []sequence{
		named("storage quota at upload", active(1, "shared", ""), active(2, "shared", ""), queued(3, "shared", ""), ann.upload("ID3", "123456"), ann.get("/v2/images/ID3"), ann.upload("ID3", "12345"), ann.get("/v2/images/ID3"), queued(4, "shared", ""), ann.upload("ID4", ""), ann.get("/v2/info/usage")),
		named("storage quota after a deletion", active(1, "shared", ""), active(2, "shared", ""), queued(3, "shared", ""), ann.upload("ID3", content), ann.remove("/v2/images/ID1"), ann.upload("ID3", content)),
		named("storage quota at stage", active(1, "shared", ""), active(2, "shared", ""), queued(3, "shared", ""), ann.do("PUT", "/v2/images/ID3/stage", content, "Content-Type", octets), ann.get("/v2/images/ID3")),
		named("storage quota of another project", active(1, "shared", ""), active(2, "shared", ""), cat.create(`{"id": "ID3", "disk_format": "raw", "container_format": "bare"}`), cat.upload("ID3", content)),
	}
}

// protections changes properties that a protection file restricts.
func protections() (all []sequence) {
	names := []string{"open_x", "read_x", "owned_x", "locked_x", "admin_x", "other"}
	for _, who := range []user{ann, ben, eve, cat, root} {
		for _, name := range names {
			all = append(all,
				named("protected property "+name+", created by "+who.name, who.create(fmt.Sprintf(`{"id": "ID1", "visibility": "shared", %q: "v"}`, name)), root.get("/v2/images/ID1")),
				named("protected property "+name+", changed by "+who.name, queued(1, "community", fmt.Sprintf(`%q: "v"`, name)), who.get("/v2/images/ID1"), who.get("/v2/images?visibility=community"), who.get("/v2/images?visibility=community&"+name+"=v"),
					who.patch(fmt.Sprintf(`[{"op": "replace", "path": "/%s", "value": "w"}]`, name)), who.patch(fmt.Sprintf(`[{"op": "add", "path": "/%s", "value": "w"}]`, name)), who.patch(fmt.Sprintf(`[{"op": "remove", "path": "/%s"}]`, name)), root.get("/v2/images/ID1")),
			)
		}
	}
	return all
}
