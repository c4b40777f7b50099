package api

import (
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

func sha256Text(file []byte) string { return fmt.Sprintf("sha256:%x", sha256.Sum256(file)) }

func (n *webNode) setExpectedHash(id, hash string) response {
	return n.patch(memberToken, id, fmt.Sprintf(`[{"op": "add", "path": "/glimpse_expected_hash", "value": %q}]`, hash))
}

func (n *webNode) newExpectingImage(hash string) string {
	id := n.newImage(memberToken, "")
	n.checkCode("expect "+hash, n.setExpectedHash(id, hash), 200)
	return id
}

func TestExpectedHashMustBeValid(t *testing.T) {
	n := newWebNode(t, nil)
	digits := strings.Repeat("aB", 32)
	for text, want := range map[string]int{
		digits: 201, "SHA-256:" + digits: 201, "sha512:" + digits + digits + "\n": 201,
		"": 400, "sha512:" + digits: 400, "md5:" + digits[:32]: 400, digits[1:] + "x": 400,
	} {
		n.checkCode(text, n.postImage(memberToken, fmt.Sprintf(`{"glimpse_expected_hash": %q}`, text)), want)
	}
}

func TestExpectedHashIsNeverInherited(t *testing.T) {
	n := newWebNode(t, nil)
	file := []byte("disk")
	right, wrong := sha256Text(file), sha256Text(nil)
	id := n.newExpectingImage(right)
	// openstacksdk shows the text only if it is HTML or JSON.
	r := n.upload(memberToken, id, nil, "Accept", "")
	if text := string(r.body); r.code != 400 || !strings.HasPrefix(text, "<html>") || !strings.Contains(text, wrong) {
		t.Errorf("another file: %d %s", r.code, text)
	}
	n.checkCode("the file", n.upload(memberToken, id, file), 204)
	if p := n.loadRecord(id).Properties; p[image.ExpectedHashProperty] != "" {
		t.Errorf("after the upload, a Glance would show %v", p)
	}
	n.checkCode("set again", n.setExpectedHash(id, right), 200)
	n.checkCode("os_hash_value", n.setExpectedHash(id, fmt.Sprintf("%x", sha512.Sum512(file))), 200)
	n.checkCode("another hash", n.setExpectedHash(id, wrong), 409)
	n.checkCode("never compared", n.setExpectedHash(n.newActiveImage(memberToken, "", file), right), 409)
	if p := n.loadRecord(id).Properties; len(p) != 1 || p[image.VerifiedHashProperty] != right {
		t.Errorf("got %v", p)
	}

	// A Glance on the same database leaves the property in an active image.
	_, err := n.registry.Update(t.Context(), id, func(m *image.Image) error { m.Properties[image.ExpectedHashProperty] = right; return nil })
	testkit.Must(t, err)
	if m := n.showImage(id); m[image.ExpectedHashProperty] != nil {
		t.Errorf("got %v", m)
	}
	snapshot := n.postImage(memberToken, fmt.Sprintf(`{"disk_format": "raw", "container_format": "bare", "image_type": "snapshot",
		"instance_uuid": %q, "glimpse_expected_hash": %q}`, id, right)).decodeJSON(t)
	n.checkCode("snapshot", n.upload(memberToken, snapshot["id"].(string), []byte("changed disk")), 204)
}

func TestLocationIsComparedWithExpectedHash(t *testing.T) {
	s := newWebNodeWithLocations(t)
	at, hash := s.webServer.URL+"/image", sha256Text(s.content)
	right, wrong := s.newExpectingImage(hash), s.newExpectingImage(sha256Text(nil))
	s.checkCode("a patch activates at once", s.patchAddLocation(memberToken, right, at, ""), 409)
	two := fmt.Sprintf(`{"url": %q%s}`, at, validationData("sha512", s.sha512()))
	s.checkCode("two hashes", s.postLocation(memberToken, right, two), 400)
	for _, id := range []string{right, wrong} {
		s.checkCode("add", s.postLocation(memberToken, id, fmt.Sprintf(`{"url": %q}`, at+id)), 202)
		s.checkCode("while importing", s.setExpectedHash(id, s.sha512()), 409)
	}
	s.hashQueuedImages()
	if m := s.loadRecord(right); m.Status != image.Active || len(m.Properties) != 1 || string(m.VerifiedHash()) != hash {
		t.Errorf("got %v", m)
	}
	if m := s.showImage(wrong); m["status"] != "queued" || m[image.RefusedHashProperty] != hash {
		t.Errorf("got %v", m)
	}
}
