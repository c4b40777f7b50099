package compat

import "fmt"

// changedRules is a policy file that uses attributes of images and of the caller.
const changedRules = `get_image: "role:admin or project_id:%(owner)s and not 'secret':%(level)s or 'public':%(visibility)s or 'shared':%(visibility)s"
delete_image: "project_id:%(owner)s or project_id:ops"
upload_image: "role:reader"
download_image: "role:admin or rule:restricted"
restricted: "not ('licensed':%(billing)s and role:member)"
modify_image: "project_id:%(project_id)s and not 'yes':%(locked)s"
get_image_location: "!"
set_image_location: "role:admin"
add_member: "role:reader and 'shared':%(visibility)s"
get_members: "project_id:%(member_id)s or role:admin"
communitize_image: "role:admin"
deactivate: "!"
stores_info_detail: "@"
`

// openRules are rules as in old policy files: everybody may do everything.
const openRules = `get_image: ""
get_images: ""
download_image: ""
delete_image: ""
modify_image: ""
upload_image: ""
deactivate: ""
reactivate: ""
publicize_image: ""
communitize_image: ""
set_image_location: ""
delete_image_location: ""
get_image_location: ""
`

// protectedProperties is a property protection file for the properties of protections.
const protectedProperties = `[^open_.*]
create = @
read = @
update = @
delete = @
[^read_.*]
create = admin,member
read = @
update = admin
delete = !
[^owned_.*]
create = member
read = member
update = member
delete = member
[^locked_.*]
create = @
read = @
update = !
delete = !
[^admin_.*]
create = admin
read = admin
update = admin
delete = admin
`

// policies sends the same requests of all kinds of users for images that the changed rules
// treat differently.
func policies() (all []sequence) {
	roleless, unscoped := user{"tom", "p", "none"}, user{"una", "", "member,reader"}
	const secret, licensed, locked = `"level": "secret"`, `"billing": "licensed"`, `"locked": "yes"`
	for _, kind := range [][]string{{"private", "", secret}, {"shared", "", locked}, {"community", "", secret}, {"public", "", licensed, locked}} {
		visibility := kind[0]
		for _, more := range kind[1:] {
			for _, who := range []user{ann, ben, cat, dan, root, roleless, unscoped} {
				image := []request{queued(1, visibility, more), {as: user{"all", "p", "admin,member,reader"}, method: "PUT", path: "/v2/images/ID1/file", body: content, headers: []string{"Content-Type", octets}}}
				if visibility == "shared" {
					image = append(image, root.post(membersPath, `{"member": "q"}`))
				}
				all = append(all, named(fmt.Sprintf("%s image %s, %s", visibility, more, who.name), image,
					who.get("/v2/images/ID1"), who.get("/v2/images?visibility=all"), who.get("/v2/images/ID1/file"), who.upload("ID1", "x"),
					who.patch(`[{"op": "add", "path": "/a", "value": "b"}]`), who.patch(`[{"op": "add", "path": "/locked", "value": "yes"}, {"op": "remove", "path": "/locked"}]`),
					who.patch(`[{"op": "replace", "path": "/visibility", "value": "community"}, {"op": "replace", "path": "/visibility", "value": "public"}]`), who.patch(`[{"op": "remove", "path": "/locations/0"}]`),
					who.do("PUT", "/v2/images/ID1/tags/t", ""), who.get(membersPath), who.get(membersPath+"/q"), who.post(membersPath, `{"member": "r"}`), who.put(membersPath+"/q", `{"status": "accepted"}`),
					who.remove("/v2/stores/main/ID1"), who.action("deactivate"), who.get("/v2/images/ID1/file"), who.action("reactivate"), who.get("/v2/info/stores/detail"), who.remove("/v2/images/ID1")))
			}
		}
	}
	return all
}
