package compat

import (
	"fmt"
	"strings"
)

// metadefPath returns a path below /v2/metadefs/namespaces, unless the path is complete.
func metadefPath(path string) string {
	if strings.HasPrefix(path, "/v2/") {
		return path
	}
	return "/v2/metadefs/namespaces" + path
}

func get(path string) request          { return root.get(metadefPath(path)) }
func remove(path string) request       { return root.remove(metadefPath(path)) }
func post(path, body string) request   { return root.post(metadefPath(path), body) }
func update(path, body string) request { return root.put(metadefPath(path), body) }

// by returns the request of another user.
func (r request) by(caller string) request {
	r.as = map[string]user{"member": ann, "reader": ben, "other": cat, "roleless": {"tom", "p", "none"}}[caller]
	return r
}

// metadefs uses the catalogue of metadata definitions. The requests depend on each other.
func metadefs() []sequence {
	return []sequence{named("metadef namespaces", namespaceRequests()), named("content of metadef namespaces", metadefContentRequests())}
}

// namespaceRequests creates, lists, changes and deletes namespaces.
func namespaceRequests() []request {
	long := func(n int) string { return strings.Repeat("a", n) }
	full := `{"namespace": "Full", "display_name": "Full one", "description": "All parts", "visibility": "public", "protected": true, "owner": "p",
		"resource_type_associations": [{"name": "OS::Glance::Image", "prefix": "hw_", "properties_target": "image"}, {"name": "OS::Nova::Flavor"}],
		"properties": {"cores": {"title": "Cores", "type": "integer", "minimum": 1, "maximum": 64, "default": 2, "operators": ["<in>"], "readonly": true},
			"modes": {"title": "Modes", "type": "array", "items": {"type": "string", "enum": ["a", "b"]}, "minItems": 1, "maxItems": 2, "uniqueItems": true, "additionalItems": false}},
		"objects": [{"name": "cpu", "description": "CPU", "required": ["model"], "properties": {"model": {"title": "Model", "type": "string", "enum": ["x", "y"], "maxLength": 5, "minLength": 1, "pattern": "^.$"}}}, {"name": "empty"}],
		"tags": [{"name": "one"}, {"name": "Two"}]}`
	list := []request{
		get(""), get("/nothing"), remove("/nothing"), update("/nothing", `{"namespace": "nothing"}`),
		post("", ""), post("", `{`), post("", `[]`), post("", `{}`), post("", `{"namespace": 1}`), post("", `{"namespace": null}`),
		post("", `{"namespace": "`+long(81)+`"}`), post("", `{"namespace": "x", "display_name": "`+long(81)+`"}`), post("", `{"namespace": "x", "description": "`+long(501)+`"}`),
		post("", `{"namespace": "x", "owner": "`+long(256)+`"}`), post("", `{"namespace": "x", "visibility": "shared"}`), post("", `{"namespace": "x", "protected": "yes"}`),
		post("", `{"namespace": "x", "self": "x"}`), post("", `{"namespace": "x", "schema": "x"}`), post("", `{"namespace": "x", "created_at": "x"}`), post("", `{"namespace": "x", "updated_at": "x"}`),
		post("", `{"namespace": "x", "color": "x"}`), post("", `{"namespace": "🚀"}`), post("", `{"namespace": "x", "description": null}`),
		post("", `{"namespace": "x", "properties": {"a": {"title": "A"}}}`), post("", `{"namespace": "x", "properties": {"a": {"type": "string"}}}`),
		post("", `{"namespace": "x", "properties": {"a": {"title": "A", "type": "text"}}}`), post("", `{"namespace": "x", "properties": []}`),
		post("", `{"namespace": "x", "properties": {"a": {"title": "A", "type": "string", "name": "`+long(81)+`"}}}`),
		post("", `{"namespace": "x", "properties": {"a": {"title": "A", "type": "string", "maxLength": -1}}}`), post("", `{"namespace": "x", "properties": {"a": {"title": "A", "type": "string", "maxLength": 1.5}}}`),
		post("", `{"namespace": "x", "properties": {"a": {"title": "A", "type": "string", "enum": "x"}}}`), post("", `{"namespace": "x", "objects": {}}`), post("", `{"namespace": "x", "objects": [{"name": 1}]}`),
		post("", `{"namespace": "x", "objects": [{"name": "a", "required": ["a", "a"]}]}`), post("", `{"namespace": "x", "tags": ["a"]}`), post("", `{"namespace": "x", "tags": [{"name": 1}]}`),
		post("", `{"namespace": "x", "resource_type_associations": [{"name": 1}]}`),
		post("", `{"namespace": "x", "objects": [{"name": "a"}, {"name": "a"}]}`), get("/x"),
		post("", full), post("", full), post("", `{"namespace": "full"}`),
		get("/Full"), get("/full"), get("/Full?resource_type=OS::Glance::Image"), get("/Full?resource_type=OS::Nova::Flavor"), get("/Full?resource_type=x"), get("/Full?visibility=x"),
		post("", `{"namespace": "Own", "owner": "p"}`), post("", `{"namespace": "Private"}`), post("", `{"namespace": "Open 1", "display_name": "Öffentlich", "visibility": "public"}`),
		get("/Open%201"), get("/%C3%96ffentlich"),
		update("/Own", `{"namespace": "Own", "description": "New"}`), get("/Own"), update("/Own", `{"namespace": "Own", "owner": "p", "visibility": "private"}`),
		update("/Own", `{}`), update("/Own", `{"namespace": "Full"}`), update("/Own", `{"namespace": "Own", "self": "x"}`), update("/Own", `{"namespace": "Own2", "owner": "p", "tags": [{"name": "x"}]}`), get("/Own2"), get("/Own"),
		update("/Own2", `{"namespace": "Own", "owner": "p"}`),
		remove("/Full"), update("/Full", `{"namespace": "Full", "visibility": "public", "owner": "p"}`), update("/Full", `{"namespace": "Full", "visibility": "public", "owner": "p", "protected": true}`),
	}
	for _, caller := range []string{"member", "reader", "other", "roleless"} {
		for _, name := range []string{"Full", "Own", "Private", "nothing"} {
			list = append(list, get("/"+name).by(caller), update("/"+name, `{"namespace": "`+name+`"}`).by(caller), remove("/"+name).by(caller))
		}
		list = append(list, get("").by(caller), get("?visibility=public").by(caller), get("?visibility=private").by(caller), post("", `{"namespace": "mine"}`).by(caller),
			get("/v2/metadefs/resource_types").by(caller), get("?marker=Private").by(caller), get("?marker=Full&sort_key=namespace").by(caller))
	}
	for _, q := range []string{
		"limit=1", "limit=0", "limit=-1", "limit=2&sort_key=namespace&sort_dir=asc", "limit=2&marker=Own&sort_key=namespace&sort_dir=asc", "limit=99999", "marker=nothing",
		"sort_dir=up", "sort_key=display_name&sort_dir=asc", "sort_key=id", "sort_key=updated_at", "sort_key=owner&sort_dir=asc", "sort_key=description", "sort_key=protected&marker=Full", "sort_key=visibility&sort_dir=asc&limit=3",
		"visibility=public", "visibility=private", "visibility=x", "resource_types=OS::Glance::Image", "resource_types=OS::Glance::Image,x", "resource_types=x", "resource_types=", "resource_types=OS::Nova::Flavor&visibility=private",
		"color=red", "limit=1&color=r%C3%B6t", "sort_key=display_name&sort_dir=asc&marker=Own", "sort_key=display_name&sort_dir=desc&marker=Own",
	} {
		list = append(list, get("?"+q))
	}
	list = append(list, get("?limit=x"), get("?sort_key=color"), get("?marker="))
	for _, method := range []string{"PATCH", "PUT", "DELETE", "HEAD"} {
		list = append(list, root.do(method, metadefPath(""), ""))
	}
	for _, kind := range []string{"namespace", "namespaces", "resource_type", "resource_types", "property", "properties", "object", "objects", "tag", "tags"} {
		list = append(list, get("/v2/schemas/metadefs/"+kind), root.do("POST", metadefPath("/v2/schemas/metadefs/"+kind), ""))
	}
	return append(list, root.do("POST", metadefPath("/Full"), ""), root.do("GET", metadefPath("/Full"), "{}"), get("/Full/"), get("/Full/color"),
		get("/v2/metadefs"), get("/v2/metadefs/resource_types"), post("/v2/metadefs/resource_types", "{}"),
		update("/Full", `{"namespace": "Full"}`), remove("/Full"), remove("/Full"), remove("/Own"), remove("/Private"), remove("/Open%201"), get(""))
}

func withBody(method, path string) request { return root.do(method, metadefPath(path), "{}") }

// metadefContentRequests creates, lists, changes and deletes the content of namespaces.
func metadefContentRequests() []request {
	list := []request{
		post("", `{"namespace": "N", "visibility": "public", "owner": "p"}`), post("", `{"namespace": "Hidden", "owner": "ops"}`),
		get("/N/resource_types"), post("/N/resource_types", `{"name": "T", "prefix": "t_", "properties_target": "image"}`), post("/N/resource_types", `{"name": "T"}`), post("/N/resource_types", `{"name": "U"}`),
		post("/N/resource_types", `{}`), post("/N/resource_types", `{"name": "V", "color": "x"}`), post("/N/resource_types", `{"name": "V", "created_at": "x"}`), post("/N/resource_types", `{"name": "`+strings.Repeat("v", 81)+`"}`),
		post("/N/resource_types", `{"name": "🚀"}`), post("/N/resource_types", `[]`),
		get("/N/resource_types"), remove("/N/resource_types/U"), remove("/N/resource_types/U"), get("/v2/metadefs/resource_types"), get("/N/resource_types/T"),

		get("/N/properties"), post("/N/properties", `{"name": "a", "title": "A", "type": "string", "default": 5}`), post("/N/properties", `{"name": "a", "title": "A", "type": "string"}`), post("/N/properties", `{"title": "A", "type": "string"}`),
		post("/N/properties", `{"name": "b", "title": "B"}`), post("/N/properties", `{"name": "b", "type": "string"}`), post("/N/properties", `{"name": "b", "title": "B", "type": "integer", "minimum": 1.5, "maximum": 1e3, "default": "7"}`),
		post("/N/properties", `{"name": "c", "title": "C", "type": "boolean", "default": true}`), post("/N/properties", `{"name": "d", "title": "D", "type": "number", "default": 1.50}`), post("/N/properties", `{"name": "e", "title": "E", "type": "array", "default": []}`),
		post("/N/properties", `{"name": "e2", "title": "E", "type": "array", "default": "é"}`), post("/N/properties", `{"name": "e3", "title": "E", "type": "array", "default": null}`), post("/N/properties", `{"name": "e4", "title": "E", "type": null}`),
		post("/N/properties", `{"name": "f", "title": "F", "type": "string", "enum": [1, 2]}`), post("/N/properties", `{"name": "f", "title": "F", "type": "array", "items": {"enum": ["a"]}}`), post("/N/properties", `{"name": "f", "title": "F", "type": "array", "items": {"type": "x"}}`),
		post("/N/properties", `{"name": "f", "title": "F", "type": "string", "required": ["a"]}`), post("/N/properties", `{"name": "f", "title": "F", "type": "string", "color": "a"}`), post("/N/properties", `{"name": "f", "title": "F", "type": "string", "confidential": true}`),
		post("/N/properties", `{"name": "g", "title": "G", "type": "integer", "maximum": 123456789012345678901234567890}`), post("/N/properties", `{"name": "h", "title": "H", "type": "integer", "maximum": 1e999}`),
		post("/N/properties", `{"name": "i", "title": "I", "type": "string", "pattern": "("}`), post("/N/properties", `{"name": "j", "title": "J", "type": "string", "created_at": "("}`),
		get("/N/properties"), get("/N/properties/a"), get("/N/properties/A"), get("/N/properties/x"), get("/N/properties/t_a?resource_type=T"), get("/N/properties/a?resource_type=T"), get("/N/properties/a?resource_type=X"), get("/N/properties/a?color=X"),
		get("/N?resource_type=T"), update("/N/properties/a", `{"name": "a2", "title": "A2", "type": "integer"}`), get("/N/properties/a2"), get("/N/properties/a"), update("/N/properties/a2", `{"name": "b", "title": "A2", "type": "integer"}`), update("/N/properties/x", `{"name": "x", "title": "A2", "type": "integer"}`),
		update("/N/properties/a2", `{"title": "A2", "type": "integer"}`), remove("/N/properties/a2"), remove("/N/properties/a2"),

		get("/N/objects"), post("/N/objects", `{"name": "o", "description": "O", "required": ["x", "y"], "properties": {"x": {"title": "X", "type": "string"}}}`), post("/N/objects", `{"name": "o"}`), post("/N/objects", `{"name": "o2"}`),
		post("/N/objects", `{}`), post("/N/objects", `{"name": "`+strings.Repeat("v", 81)+`"}`), post("/N/objects", `{"name": "o3", "properties": {"x": {"title": "X"}}}`), post("/N/objects", `{"name": "o3", "self": "x"}`), post("/N/objects", `{"name": "o3", "color": "x"}`),
		post("/N/objects", `{"name": "o4", "required": []}`), post("/N/objects", `{"name": "o5", "properties": {}}`), post("/N/objects", `{"name": "o6", "required": ["a,b"]}`),
		get("/N/objects"), get("/N/objects?limit=1"), get("/N/objects?limit=0"), get("/N/objects?limit=x"), get("/N/objects?marker=o"), get("/N/objects?marker=x"), get("/N/objects?sort_dir=up"), get("/N/objects?sort_key=color"), get("/N/objects?visibility=x"), get("/N/objects?visibility=shared"),
		get("/N/objects/o"), get("/N/objects/O"), get("/N/objects/x"), update("/N/objects/o", `{"name": "O"}`), get("/N/objects/o"), update("/N/objects/o", `{"name": "o2"}`), update("/N/objects/x", `{"name": "x"}`), update("/N/objects/o", `{}`), update("/N/objects/o", `{"name": "p", "description": "P", "required": ["z"], "properties": {"z": {"title": "Z", "type": "string"}}}`),
		get("/N/objects/p"), get("/N?resource_type=T"), remove("/N/objects/p"), remove("/N/objects/p"),

		get("/N/tags"), post("/N/tags/a", ""), post("/N/tags/a", ""), post("/N/tags/A", ""), post("/N/tags/b%20c", ""), post("/N/tags/b", `{}`), post("/N/tags/"+strings.Repeat("t", 81), ""), get("/N/tags/a"), get("/N/tags/A"), get("/N/tags/x"),
		update("/N/tags/a", `{"name": "z"}`), update("/N/tags/z", `{"name": "b c"}`), update("/N/tags/x", `{"name": "y"}`), update("/N/tags/z", `{}`), update("/N/tags/z", `{"name": "y", "created_at": "x"}`), update("/N/tags/z", ""), get("/N/tags"),
		post("/N/tags", `{"tags": [{"name": "t1"}, {"name": "t2"}, {"name": "t3"}]}`), get("/N/tags?sort_key=name&sort_dir=asc"), post("/N/tags", `{"tags": [{"name": "t4"}, {"name": "t1"}]}`), get("/N/tags"),
		root.do("POST", metadefPath("/N/tags"), `{"tags": [{"name": "t5"}]}`, "Content-Type", jsonMedia, "X-Openstack-Append", "True"),
		root.do("POST", metadefPath("/N/tags"), `{"tags": [{"name": "t6"}, {"name": "t5"}]}`, "Content-Type", jsonMedia, "X-Openstack-Append", "1"),
		root.do("POST", metadefPath("/N/tags"), `{"tags": [{"name": "t7"}]}`, "Content-Type", jsonMedia, "X-Openstack-Append", "maybe"),
		get("/N/tags"), post("/N/tags", `{"tags": [{"name": "u"}, {"name": "u"}]}`), post("/N/tags", `{"tags": []}`), post("/N/tags", `{}`), post("/N/tags", `{"tags": [{"name": "u", "x": "y"}]}`), post("/N/tags", `{"tags": [{}]}`), post("/N/tags", `{"tags": {}}`), post("/N/tags", ``),
		post("/N/tags", `{"tags": [{"name": "`+strings.Repeat("t", 81)+`"}]}`), get("/N/tags"), post("/N/tags", `{"tags": [{"name": "t1"}, {"name": "t2"}, {"name": "t3"}]}`),
		get("/N/tags?limit=2&sort_key=name&sort_dir=asc"), get("/N/tags?limit=2&sort_key=name&sort_dir=asc&marker=t2"), get("/N/tags?limit=0"), get("/N/tags?limit=-1"), get("/N/tags?limit=x"), get("/N/tags?marker=x"), get("/N/tags?sort_key=color"), get("/N/tags?sort_dir=up"), get("/N/tags?visibility=x"),
		remove("/N/tags/t1"), remove("/N/tags/t1"), get("/N"),
	}
	for _, c := range []struct{ caller, ns string }{{"member", "/N"}, {"member", "/Hidden"}, {"reader", "/nothing"}, {"other", "/N"}, {"roleless", "/N"}} {
		caller, ns := c.caller, c.ns
		list = append(list, get(ns+"/resource_types").by(caller), post(ns+"/resource_types", `{"name": "W"}`).by(caller), remove(ns+"/resource_types/T").by(caller), get(ns+"/properties").by(caller), get(ns+"/properties/b").by(caller), get(ns+"/properties/nothing").by(caller),
			post(ns+"/properties", `{"name": "w", "title": "W", "type": "string"}`).by(caller), update(ns+"/properties/b", `{"name": "w", "title": "W", "type": "string"}`).by(caller), remove(ns+"/properties/b").by(caller), remove(ns+"/properties").by(caller),
			get(ns+"/objects").by(caller), get(ns+"/objects/o2").by(caller), get(ns+"/objects/nothing").by(caller), post(ns+"/objects", `{"name": "w"}`).by(caller), update(ns+"/objects/o2", `{"name": "w"}`).by(caller), remove(ns+"/objects/o2").by(caller), remove(ns+"/objects").by(caller),
			get(ns+"/tags").by(caller), get(ns+"/tags/t2").by(caller), get(ns+"/tags/nothing").by(caller), post(ns+"/tags/w", "").by(caller), post(ns+"/tags", `{"tags": []}`).by(caller), update(ns+"/tags/t2", `{"name": "w"}`).by(caller), remove(ns+"/tags/t2").by(caller), remove(ns+"/tags").by(caller))
	}
	for _, part := range []string{"resource_types", "properties", "objects", "tags"} {
		list = append(list, root.do("PATCH", metadefPath("/N/"+part), ""), root.do("PATCH", metadefPath("/N/"+part+"/x"), ""))
	}
	list = append(list, withBody("DELETE", "/N/resource_types/x"), withBody("DELETE", "/N/properties/x"), withBody("DELETE", "/N/objects/x"), withBody("DELETE", "/N/tags/x"),
		withBody("GET", "/N/resource_types"), withBody("GET", "/N/properties"), withBody("GET", "/N/objects"), withBody("GET", "/N/tags"))
	list = append(list, update("/N", `{"namespace": "N", "visibility": "public", "owner": "p", "protected": true}`))
	for _, item := range []string{"resource_types/T", "properties/b", "objects/o2", "tags/t2", "properties", "objects", "tags"} {
		list = append(list, remove("/N/"+item))
	}
	list = append(list, post("/N/tags/more", ""), post("/N/tags", `{"tags": [{"name": "more2"}]}`), update("/N", `{"namespace": "N", "visibility": "public", "owner": "p"}`))
	for _, part := range []string{"properties", "objects", "tags"} {
		list = append(list, remove("/N/"+part), remove("/N/"+part), get("/N/"+part))
	}
	return append(list, post("/N/objects", fmt.Sprintf(`{"name": "big", "description": %q}`, strings.Repeat("d", 70000))), get("/N"), remove("/N"), remove("/Hidden"), get(""))
}
