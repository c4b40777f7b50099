package node

import (
	"crypto/sha1"
	"fmt"
	"net/http"
	"path"
	"strings"
	"testing"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
)

// startKeystoneOfRoles starts a Keystone whose tokens have the form USER.ROLE. Each user has its own project.
func startKeystoneOfRoles(t *testing.T) (url string) {
	keystone := fakekeystone.Keystone{
		Issue: func(fakekeystone.Login) (string, int) { return "glance.service", 0 },
		Describe: func(_ *http.Request, token string) (fakekeystone.Token, int) {
			user, role, _ := strings.Cut(token, ".")
			return fakekeystone.Member(user, role, "member", "reader"), 0
		},
	}
	return keystone.Start(t)
}

// A node in front can't tell a hidden image from a deleted one, but it knows the users who hold the image.
func TestNodeInFrontGivesHiddenImageOnlyToItsHolder(t *testing.T) {
	auth := withKeystone(startKeystoneOfRoles(t) + "/v3")
	central := startNode(t, discardLog(), auth...).user().with("X-Auth-Token", "owner.admin")
	img := central.upload(`"visibility": "public"`, "data")
	auth = append(auth, "registry.url="+central.url, "registry.max_staleness=1h")
	front := startNode(t, discardLog(), auth...).user()
	nova, cinder := front.with("X-Auth-Token", "nova.service"), front.with("X-Auth-Token", "cinder.service")
	admin := front.with("X-Auth-Token", "other.admin")
	own := "/glimpse/v1/images/" + path.Base(img)
	disk := fmt.Sprintf("/glimpse/v1/disks/%x", sha1.Sum([]byte(path.Base(img))))
	nova.expect(200, "GET", img+"/file", "")
	testkit.WaitUntil(t, "the node has a copy", func() bool { return nova.send("GET", disk, "").code == 200 })
	nova.expect(204, "PUT", own+"/holds/a", "")

	admin.expect(200, "PATCH", img, `[{"op": "replace", "path": "/visibility", "value": "private"}]`)
	for range 2 { // the node then remembers that the image is held
		nova.expect(200, "GET", own+"/blocks?list=0", "")
		nova.expect(204, "PUT", own+"/holds/b", "")
		nova.expect(404, "GET", img+"/file", "")
		cinder.expect(404, "GET", own+"/blocks?list=0", "")
		cinder.expect(404, "GET", disk, "")
		cinder.expect(404, "PUT", own+"/holds/c", "")
	}
	admin.expect(204, "DELETE", img, "")
	nova.expect(200, "GET", own+"/blocks?list=0", "")
	admin.expect(200, "GET", own+"/blocks?list=0", "")
}
