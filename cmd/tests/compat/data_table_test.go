package compat

// data uploads and downloads image data, and changes the status of images.
func data() (all []sequence) {
	file := "/v2/images/ID1/file"
	put := func(body string, headers ...string) request { return ann.do("PUT", file, body, headers...) }
	for _, media := range []string{"", octets, octets + "; x=y", "Application/Octet-Stream", jsonMedia, "text/plain", "application/octet-streams"} {
		all = append(all, named("upload with type "+media, queued(1, "shared", ""), put(content, "Content-Type", media), ann.get("/v2/images/ID1"), ann.get(file)))
	}
	for _, store := range []string{"main", "spare", "web", "attic", "", "main,spare", "os_glance_staging_store"} {
		all = append(all, named("upload to store "+store, queued(1, "shared", ""), put(content, "Content-Type", octets, "X-Image-Meta-Store", store), ann.get("/v2/images/ID1"), root.get("/v2/images/ID1")))
	}
	for _, formats := range []string{`{"id": "ID1"}`, `{"id": "ID1", "disk_format": "raw"}`, `{"id": "ID1", "container_format": "bare"}`, `{"id": "ID1", "disk_format": "ami", "container_format": "ami"}`, `{"id": "ID1", "disk_format": "iso", "container_format": "bare", "kernel_id": null}`} {
		all = append(all, named("upload to "+formats, ann.create(formats), ann.upload("ID1", ""), ann.get("/v2/images/ID1"), ann.get(file)))
	}
	for _, r := range []string{"bytes=0-0", "bytes=2-5", "bytes=5-99", "bytes=9-9", "bytes=10-10", "bytes=-3", "bytes=-99", "bytes=-0", "bytes=0-", "bytes=3-", "bytes=10-", "bytes=5-2", "bytes=x", "bytes=", "bytes", "lines=1-2", "bytes=0-1,3-4", "bytes= 1-2", "bytes=1 - 2", "Bytes=1-2", "bytes=99999999999999999999-", ""} {
		all = append(all, named("range "+r, active(1, "shared", ""), ann.do("GET", file, "", "Range", r)))
	}
	for _, r := range []string{"bytes 0-4/*", "bytes 0-4/10", "bytes 2-2/10", "bytes 5-99/10", "bytes 0-4/5", "bytes */10", "bytes 0-4", "x", ""} {
		all = append(all, named("content range "+r, active(1, "shared", ""), ann.do("GET", file, "", "Content-Range", r)))
	}
	all = append(all,
		named("download with conditions", active(1, "shared", ""), ann.do("GET", file, "", "If-None-Match", "*"), ann.do("GET", file, "", "If-Modified-Since", "Wed, 21 Oct 2037 07:28:00 GMT"), ann.do("GET", file, "a body")),
		named("empty image", queued(1, "shared", ""), ann.upload("ID1", ""), ann.get("/v2/images/ID1"), ann.get(file), ann.do("GET", file, "", "Range", "bytes=0-0"), ann.do("GET", file, "", "Range", "bytes=-1")),
		named("data of a queued image", queued(1, "shared", ""), ann.get(file), root.get(file), ann.do("GET", file, "", "Range", "bytes=0-1"), ann.do("GET", file, "", "Range", "bytes=x")),
		named("second upload", active(1, "shared", ""), ann.upload("ID1", "x"), root.upload("ID1", "x"), ann.get(file)),
		named("upload to nothing", ann.upload("nope", "x"), ann.upload("00000000-0000-4000-8000-000000000000", "x"), ann.get("/v2/images/nope/file")),
		named("upload to a deleted image", active(1, "shared", ""), ann.remove("/v2/images/ID1"), ann.upload("ID1", "x"), ann.get(file), ann.get("/v2/images/ID1"), root.get("/v2/images/ID1"), ann.remove("/v2/images/ID1"), ann.patch("[]"), ann.action("deactivate")),
		named("upload with a false size", queued(1, "shared", ""), put(content, "Content-Type", octets, "X-Openstack-Image-Size", "10"), ann.get("/v2/images/ID1")),
		named("actions", queued(1, "shared", ""), ann.action("deactivate"), ann.action("reactivate"), ann.upload("ID1", content), ann.action("reactivate"), ann.action("deactivate"), ann.action("deactivate"), ann.get("/v2/images/ID1"), ann.get(file), root.get(file), ann.upload("ID1", "x"),
			ann.patch(`[{"op": "replace", "path": "/name", "value": "n"}]`), ann.action("reactivate"), ann.action("nothing"), ann.do("POST", "/v2/images/ID1/actions/deactivate", "a body"), ann.do("POST", "/v2/images/ID1/actions/reactivate", "{}", "Content-Type", jsonMedia), ann.do("POST", "/v2/images/nope/actions/deactivate", ""), ann.get(file)),
		named("delete with a body", queued(1, "shared", ""), ann.do("DELETE", "/v2/images/ID1", "a body"), ann.remove("/v2/images/ID1")),
		named("delete a deactivated image", active(1, "shared", ""), ann.action("deactivate"), ann.remove("/v2/images/ID1"), ann.get("/v2/images/ID1")),
		named("delete by a wrong id", ann.remove("/v2/images/nope"), ann.remove("/v2/images/00000000-0000-4000-8000-000000000000"), ann.remove("/v2/images/ABCDEF00-0000-4000-8000-000000000000")),
	)
	return all
}

// stores removes images from stores.
func stores() (all []sequence) {
	for _, store := range []string{"main", "spare", "web", "attic", "os_glance_staging_store"} {
		path := "/v2/stores/" + store + "/ID1"
		all = append(all,
			named("remove from store "+store, active(1, "public", ""), ann.remove(path), root.remove(path), root.get("/v2/images/ID1"), root.do("DELETE", path, "a body"), root.get(path)),
			named("remove a queued image from store "+store, queued(1, "shared", ""), root.remove(path), root.remove("/v2/stores/"+store+"/nope")),
			named("remove a deactivated image from store "+store, active(1, "shared", ""), ann.action("deactivate"), root.remove(path)),
		)
	}
	return all
}
