package api

import (
	"crypto/sha512"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/policy"
	"glimpse/registry/image"
)

func hashTag(hash string) string { return image.ExpectedHashProperty + "=" + hash }

func (n *node) replaceTags(id string, tags ...string) response {
	return n.patch(memberToken, id, `[{"op": "replace", "path": "/tags", "value": ["`+strings.Join(tags, `", "`)+`"]}]`)
}

func TestHashTagIsComparedAndStays(t *testing.T) {
	n := newWebNode(t, nil)
	file := []byte("disk")
	for _, hash := range []string{sha256Text(file), fmt.Sprintf("%X", sha512.Sum512(file))} {
		tag := hashTag(hash)
		created, patched, added := n.newImage(memberToken, `, "tags": ["`+tag+`"]`), n.newImage(memberToken, ""), n.newImage(memberToken, "")
		n.checkCode("another hash", n.replaceTags(patched, hashTag(sha256Text(nil))), 200)
		n.checkCode("corrected", n.replaceTags(patched, tag), 200)
		n.checkCode("add", n.request(memberToken, "PUT", "/v2/images/"+added+"/tags/"+tag, ""), 204)
		for _, id := range []string{created, patched, added} {
			n.checkCode("another file", n.upload(memberToken, id, []byte("other")), 400)
			n.checkCode("the file", n.upload(memberToken, id, file), 204)
			n.checkCode("the property follows", n.setExpectedHash(id, hash), 200)
			if m := n.loadRecord(id); len(m.Properties) != 1 || m.VerifiedHash() == "" || len(m.Tags) != 1 || m.Tags[0] != tag {
				t.Errorf("got %+v", m)
			}
		}
	}
	tag := hashTag(sha256Text(nil))
	id := n.newImage(memberToken, `, "tags": ["`+tag+`"]`)
	n.checkCode("remove", n.request(memberToken, "DELETE", "/v2/images/"+id+"/tags/"+tag, ""), 204)
	n.checkCode("no expectation is left", n.upload(memberToken, id, file), 204)
}

func TestHashTagMustBeValid(t *testing.T) {
	n := newWebNode(t, nil)
	one, two := sha256Text(nil), sha256Text([]byte("disk"))
	for body, want := range map[string]int{
		`"tags": ["` + hashTag(one[:20]) + `"]`:                                    400,
		`"tags": ["` + hashTag(one) + `", "` + hashTag(two) + `"]`:                 400,
		`"tags": ["` + hashTag(one) + `"], "glimpse_expected_hash": "` + two + `"`: 400,
		`"tags": ["` + hashTag(one) + `"], "glimpse_expected_hash": "` + one + `"`: 201,
	} {
		n.checkCode(body, n.postImage(memberToken, "{"+body+"}"), want)
	}
	similar := fmt.Sprintf(`, "tags": [%q, "file-%[1]s", "glimpse_expected_hash", "my_glimpse_expected_hash=%[1]s"]`, one)
	n.newActiveImage(memberToken, similar, []byte("disk"))

	// A Glance or an earlier version has stored this tag.
	id := n.newImage(memberToken, "")
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error { m.Tags = []string{hashTag("unknown")}; return nil })
	testkit.Must(t, err)
	n.checkCode("a further tag", n.replaceTags(id, hashTag("unknown"), "new"), 200)
	n.checkCode("upload", n.upload(memberToken, id, []byte("disk")), 204)
}

func TestLateHashTagChangesNothing(t *testing.T) {
	s := newWebNodeWithLocations(t)
	hash, wrong := sha256Text(s.content), hashTag(sha256Text(nil))
	active, importing := s.newActiveImage(memberToken, "", s.content), s.newImage(memberToken, `, "tags": ["`+hashTag(hash)+`"]`)
	s.checkCode("add", s.postLocation(memberToken, importing, fmt.Sprintf(`{"url": %q}`, s.webServer.URL+"/image")), 202)
	s.checkCode("the same hash in another spelling", s.setExpectedHash(importing, strings.ToUpper(hash)), 200)
	for _, id := range []string{active, importing} {
		s.checkCode("late tags", s.replaceTags(id, wrong, hashTag("invalid")), 200)
	}
	s.hashQueuedImages()
	for id, want := range map[string]string{active: "", importing: hash} {
		if m := s.loadRecord(id); m.Status != image.Active || string(m.VerifiedHash()) != want || m.Properties[image.ExpectedHashProperty] != "" {
			t.Errorf("got %+v", m)
		}
	}
}

func TestFilesAreVerifiedBesidePropertyProtections(t *testing.T) {
	e, err := policy.Configure(policy.Config{Properties: []policy.PropertyRule{
		{Names: ".*", Allowed: map[policy.PropertyAction]string{
			"create": "admin", "read": "admin", "update": "admin", "delete": "admin",
		}},
	}})
	testkit.Must(t, err)
	n := newWebNode(t, func(c *Config) { c.Policy = func() *policy.Engine { return e } })
	hash := sha256Text([]byte("x"))
	for _, fields := range []string{`, "tags": ["` + hashTag(hash) + `"]`, `, "glimpse_expected_hash": "` + hash + `"`} {
		id := n.newActiveImage(memberToken, fields, []byte("x"))
		if m := n.get(memberToken, "/v2/images/"+id).decodeJSON(t); m[image.VerifiedHashProperty] != hash {
			t.Errorf("with %s, a member sees %v", fields, m)
		}
	}
	n.checkCode("a similar name", n.postImage(memberToken, `{"glimpse_expected_hash2": "`+hash+`"}`), 403)
	if p := n.loadRecord(n.newImage(memberToken, `, "os_glance_verified_hash": "`+hash+`"`)).Properties; len(p) > 0 {
		t.Errorf("a member has set %v", p)
	}
}

func TestDroppedHashOfSnapshotIsLogged(t *testing.T) {
	var log testkit.Log
	n := newWebNode(t, func(c *Config) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	const snapshot = `, "image_type": "snapshot", "instance_uuid": "server-1"`
	n.newImage(memberToken, snapshot)
	id := n.newImage(memberToken, snapshot+fmt.Sprintf(`, "glimpse_expected_hash": %q`, sha256Text(nil)))
	if log.Count("dropped") != 1 || log.Count("dropped glimpse_expected_hash", id, "server-1", sha256Text(nil)) != 1 {
		t.Error(log.String())
	}
	// A snapshot inherits no tag, so its user has set this one.
	id = n.newImage(memberToken, snapshot+`, "tags": ["`+hashTag(sha256Text(nil))+`"]`)
	n.checkCode("another file", n.upload(memberToken, id, []byte("disk")), 400)
}
