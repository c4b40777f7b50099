package compat

import "strings"

const membersPath = "/v2/images/ID1/members"

// members shares images between projects.
func members() (all []sequence) {
	shared := join(active(1, "shared", ""), ann.post(membersPath, `{"member": "q"}`))
	accept := `{"status": "accepted"}`
	for _, body := range []string{
		"", "{}", "[]", `"q"`, "null", "{", `{"member": ""}`, `{"member": null}`, `{"member": []}`, `{"member": 1}`, `{"member": true}`, `{"member": {"a": 1}}`, `{"members": ["q"]}`, `{"member_id": "q"}`, `{"member": "q", "color": "red"}`, `{"member": "q", "status": "accepted"}`,
		`{"member": "p"}`, `{"member": "` + long256[1:] + `"}`, `{"member": "` + long256 + `"}`, `{"member": "🚀"}`, `{"member": " q"}`,
	} {
		all = append(all, named("add member "+body, queued(1, "shared", ""), ann.post(membersPath, body), ann.get(membersPath)))
	}
	for _, body := range []string{
		"", "{}", "[]", `"accepted"`, "null", "{", `{"status": ""}`, `{"status": null}`, `{"status": 1}`, `{"status": []}`, `{"status": "maybe"}`, `{"status": "Accepted"}`, `{"member": "q"}`, accept, `{"status": "pending"}`, `{"status": "rejected"}`, `{"status": "accepted", "member": "x"}`,
	} {
		all = append(all, named("set member status "+body, shared, cat.put(membersPath+"/q", body), ann.put(membersPath+"/q", body), dan.put(membersPath+"/q", body), ann.get(membersPath), cat.get("/v2/images")))
	}
	for _, visibility := range []string{"private", "shared", "community", "public"} {
		for _, who := range anyone {
			all = append(all, named(visibility+" image, members for "+who.name, queued(1, "shared", ""), ann.post(membersPath, `{"member": "q"}`), root.patch(`[{"op": "replace", "path": "/visibility", "value": "`+visibility+`"}]`),
				who.get(membersPath), who.get(membersPath+"/q"), who.get(membersPath+"/r"), who.get("/v2/images/ID1"),
				who.post(membersPath, `{"member": "s"}`), who.put(membersPath+"/q", accept), who.remove(membersPath+"/q"), root.get(membersPath)))
		}
	}
	for _, status := range []string{"pending", "accepted", "rejected"} {
		steps := join(shared, cat.put(membersPath+"/q", `{"status": "`+status+`"}`))
		for _, q := range []string{"", "?member_status=pending", "?member_status=accepted", "?member_status=rejected", "?member_status=all", "?visibility=shared", "?visibility=shared&member_status=pending", "?visibility=shared&member_status=all", "?visibility=all", "?visibility=private"} {
			steps = append(steps, cat.get("/v2/images"+q), carl.get("/v2/images"+q))
		}
		all = append(all, named("lists of a member with status "+status, steps, cat.get("/v2/images/ID1/file"), cat.get("/v2/images/ID1"), carl.get("/v2/images/ID1/file")))
	}
	return append(all,
		named("add a member twice", shared, ann.post(membersPath, `{"member": "q"}`), ann.remove(membersPath+"/q"), ann.post(membersPath, `{"member": "q"}`), ann.get(membersPath)),
		named("remove members", shared, ann.remove(membersPath+"/nope"), ann.do("DELETE", membersPath+"/q", "a body"), ann.remove(membersPath+"/q"), ann.remove(membersPath+"/q"), cat.get("/v2/images/ID1"), ann.get(membersPath+"/q")),
		named("members of a missing image", ann.get("/v2/images/nope/members"), ann.post("/v2/images/nope/members", `{"member": "q"}`), ann.put("/v2/images/nope/members/q", accept), ann.remove("/v2/images/nope/members/q"), ann.get("/v2/images/nope/members/q")),
		named("members of a deleted image", shared, ann.remove("/v2/images/ID1"), ann.get(membersPath), ann.get(membersPath+"/q"), cat.put(membersPath+"/q", accept), ann.remove(membersPath+"/q")),
		named("a member sees itself only", shared, ann.post(membersPath, `{"member": "r"}`), cat.get(membersPath), cat.get(membersPath+"/r"), dan.get(membersPath), ann.get(membersPath), root.get(membersPath)),
		named("odd member paths", shared, ann.get(membersPath+"/"), ann.get(membersPath+"/a%20b"), ann.get(membersPath+"/"+strings.Repeat("m", 300)), ann.do("GET", membersPath, "a body")),
		named("members with another type", shared, ann.do("POST", membersPath, `{"member": "r"}`, "Content-Type", "text/plain"), ann.do("PUT", membersPath+"/q", accept, "Content-Type", "")),
	)
}
