package compat

import "strings"

// discovery requests documents, and paths that lead nowhere.
func discovery() (all []sequence) {
	for _, path := range []string{
		"/", "/versions", "/versions/", "/v1", "/v1/images", "/v2", "/v2/", "/v3/images", "/v2.0/images", "/v2.9/images", "/v2.99/images", "/images", "/nothing", "//v2//images", "//versions", "//v2", "//v3/images", "//v2/nothing",
		"/v2/images/", "/v2/nothing", "/v2/images/nope", "/v2/images/nope/nothing", "/v2/images/nope/file/", "/v2/schemas", "/v2/info",
		"/v2/schemas/image", "/v2/schemas/images", "/v2/schemas/member", "/v2/schemas/members", "/v2/schemas/nothing",
		"/v2/info/import", "/v2/info/stores", "/v2/info/stores/detail", "/v2/info/usage", "/v2/info/nothing", "/healthcheck",
	} {
		all = append(all, named("get "+path, ann.get(path), root.get(path), ann.do("GET", path, "a body")))
	}
	for _, accept := range []string{"", "*/*", "text/plain", "text/html", "application/json", "application/json;q=0.5, text/html", "text/html, application/json;q=0.5", "application/*", "image/png", "application/xml", "text/*", "application/json, */*", "application/vnd.openstack.images-v2.1", "x"} {
		all = append(all, named("errors for Accept: "+accept,
			ann.do("GET", "/v2/images/nope", "", "Accept", accept), ann.do("GET", "/v2/images?limit=x", "", "Accept", accept),
			ann.do("POST", "/v2/images", "{", "Accept", accept, "Content-Type", jsonMedia), ann.do("PATCH", "/v2/images/nope", "[]", "Accept", accept, "Content-Type", "text/plain"),
			ann.do("PUT", "/v2/images", "", "Accept", accept), ann.do("GET", "/v2/nothing", "", "Accept", accept), ann.do("GET", "/versions", "", "Accept", accept), ann.do("GET", "/images", "", "Accept", accept)))
	}
	for _, path := range []string{"/", "/versions", "/v2/images", "/v2/images/ID1", "/v2/images/ID1/file", "/v2/images/ID1/members", "/v2/images/ID1/members/q", "/v2/images/ID1/tags/t", "/v2/images/ID1/actions/deactivate", "/v2/schemas/image", "/v2/info/stores", "/v2/info/import", "/v2/stores/main/ID1"} {
		steps := []request{queued(1, "shared", "")}
		for _, method := range []string{"PUT", "POST", "PATCH", "DELETE", "PROPFIND", "GET"} {
			if path != "/v2/images/ID1" || method != "DELETE" {
				steps = append(steps, ann.do(method, path, ""))
			}
		}
		all = append(all, named("methods of "+path, steps))
	}
	return append(all,
		named("without an identity", ann.do("GET", "/v2/images", "", "X-Identity-Status", "Invalid"), ann.do("GET", "/v2/nothing", "", "X-Identity-Status", "Invalid"), ann.do("GET", "/versions", "", "X-Identity-Status", "Invalid"), ann.do("POST", "/v2/images", "{}", "X-Identity-Status", "Invalid")),
		named("request ids", ann.do("GET", "/v2/images", "", "X-Openstack-Request-Id", "req-x"), ann.do("GET", "/v2/images", "", "X-Openstack-Request-Id", strings.Repeat("r", 64)), ann.do("GET", "/v2/images", "", "X-Openstack-Request-Id", strings.Repeat("r", 65))),
		named("the host in links", ann.do("GET", "/versions", "", "X-Forwarded-Proto", "https"), ann.do("POST", "/v2/images", "{}", "X-Forwarded-Host", "example.org")),
	)
}

// showing lets all users see and change images of each visibility.
func showing() (all []sequence) {
	for _, visibility := range []string{"private", "shared", "community", "public"} {
		for _, who := range anyone {
			name := visibility + " image, " + who.name + ": "
			image := active(1, visibility, `"tags": ["a", "b"], "color": "red"`)
			all = append(all,
				named(name+"show", image, who.get("/v2/images/ID1"), who.get("/v2/images/ID1/file"), who.get("/v2/images/ID1/members")),
				named(name+"list", image, who.get("/v2/images"), who.get("/v2/images?visibility="+visibility), who.get("/v2/images?visibility=all"), who.get("/v2/images?owner=p")),
				named(name+"change", image, who.patch(`[{"op": "add", "path": "/color", "value": "blue"}]`), who.do("PUT", "/v2/images/ID1/tags/t", ""), who.remove("/v2/images/ID1/tags/a"),
					who.patch(`[{"op": "replace", "path": "/visibility", "value": "private"}]`), who.patch(`[{"op": "replace", "path": "/visibility", "value": "public"}]`), who.patch(`[{"op": "replace", "path": "/owner", "value": "q"}]`)),
				named(name+"upload and delete", queued(1, visibility, ""), who.upload("ID1", content), who.remove("/v2/images/ID1"), root.get("/v2/images/ID1")),
				named(name+"actions", image, who.action("deactivate"), who.get("/v2/images/ID1/file"), who.action("reactivate"), who.remove("/v2/stores/main/ID1")),
			)
		}
	}
	for _, who := range []user{ann, cat, root} {
		all = append(all, named("protected image, "+who.name, queued(1, "community", `"protected": true`), who.remove("/v2/images/ID1"), who.patch(`[{"op": "replace", "path": "/protected", "value": false}]`), who.remove("/v2/images/ID1"), who.remove("/v2/images/ID1")))
	}
	return all
}
