package upstream

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/access/identity"
	"glimpse/registry"
)

func otherID(i int) string { return fmt.Sprintf("22222222-2222-4222-8222-%012d", i) }

// useOtherImages fills the table of images.
func (n *node) useOtherImages() {
	for i := range maxImages {
		for range 3 {
			n.Downloads.permissions.remember(accessKey{image: otherID(i)}, record{ID: otherID(i), Size: 1},
				time.Now(), time.Now(), sender{})
		}
	}
}

func (n *node) isPermitted(token string) bool {
	_, _, ok := n.Downloads.permissions.permission(accessKey{imageID, mustClient(n.t, token).identity})
	return ok
}

func (n *node) mustPermit(token string) {
	n.t.Helper()
	if _, ok, err := n.file(token); !ok || err != nil {
		n.t.Fatal(ok, err)
	}
}

func TestNewImageSurvivesOutageAfterManyOthers(t *testing.T) {
	g := newGlance(t, 300<<10)
	n := newTestNode(t, g, "n1", nil)
	for i := range maxPermissions {
		n.Downloads.permissions.granted.Add(accessKey{image: otherID(i)}, time.Now())
	}
	n.useOtherImages()
	n.cfg.MaxStaleness = 0
	for _, when := range []string{"at first", "during an outage"} {
		if got, err := n.read("good", 0, -1); err != nil || got != g.data {
			t.Fatalf("%s: %d bytes, %v", when, len(got), err)
		}
		g.away.Store(true)
	}
}

// A permission that a change has ended must not count again, whatever the node forgets afterwards.
func TestChangeOutlivesStateOfImage(t *testing.T) {
	for name, forget := range map[string]func(*node){
		"other images": (*node).useOtherImages,
		"other changes": func(n *node) {
			for i := range maxImages {
				n.Responses.noteChange("/v2/images/" + otherID(i))
			}
		},
	} {
		n := newTestNode(t, newGlance(t, 1), "n1", nil)
		n.mustPermit("good")
		n.Responses.noteChange("/v2/images/" + imageID + "/members/p")
		forget(n)
		n.mustPermit("goodother")
		if n.isPermitted("good") || !n.isPermitted("goodother") {
			t.Errorf("after many %s: the old permission counts: %v, the new one: %v", name, n.isPermitted("good"), n.isPermitted("goodother"))
		}
	}
}

func TestRequestsWithoutPermissionDisplaceNoImage(t *testing.T) {
	n := newTestNode(t, newGlance(t, 1), "n1", nil)
	n.mustPermit("good")
	for i := range maxImages + maxUploads {
		n.Responses.noteChange("/v2/images/" + otherID(i))
		testkit.Must(t, n.Forwarder.BeginUpload(t.Context(), otherID(i), registry.UploadRequest{ID: "req", Size: -1}))
	}
	if !n.isPermitted("good") {
		t.Error("the permission is lost")
	}
	if n.Forwarder.BeginUpload(t.Context(), otherID(maxImages+maxUploads-1),
		registry.UploadRequest{ID: "req", Size: -1}) == nil {
		t.Error("the last upload is forgotten")
	}
}

func TestRejectionOutlivesManyOtherImages(t *testing.T) {
	n := newTestNode(t, newGlance(t, 1), "n1", nil)
	n.Cached.Forget(imageID)
	n.useOtherImages()
	if n.Downloads.newFile(record{ID: imageID}).Rejected().IsZero() {
		t.Error("the node has forgotten that the image had wrong data")
	}
	for i := range maxImages {
		n.images.update(otherID(i), func(m *imageState) { m.rejected = time.Now() })
	}
	n.mustPermit("good")
	if !n.isPermitted("good") || n.images.states.Len() != maxImages {
		t.Errorf("a table of %d rejected images refuses a new one, or grows", n.images.states.Len())
	}
}

func TestResponseFromBeforeChangeIsNotShared(t *testing.T) {
	g := newGlance(t, 1)
	n := newTestNode(t, g, "n1", nil)
	q := Request{Target: "/v2/images/" + imageID, Header: http.Header{"X-Auth-Token": {"good"}}}
	before := n.Responses.lastChangeOf(imageID)
	n.Responses.noteChange(q.Target)
	_, err := n.Responses.readShared(t.Context(), q, "key", imageID, before)
	testkit.Must(t, err)
	if n.Responses.byRequest.Len() != 0 {
		t.Error("the response is kept")
	}
}

func TestNewResponseIsSharedAfterManyOthers(t *testing.T) {
	g := newGlance(t, 1)
	n := newTestNode(t, g, "n1", nil)
	for i := range maxSharedResponses {
		n.Responses.byRequest.Add(otherID(i), &Response{image: otherID(i)})
	}
	for i := range 3 {
		q := Request{Target: "/v2/images/" + imageID, Header: http.Header{"X-Auth-Token": {"good"}}}
		if _, ok, err := n.Responses.Read(t.Context(), q, identity.Identity{UserID: "good"}); !ok || err != nil {
			t.Fatal(ok, err)
		}
		n.Responses.noteChange("/v2/images/" + otherID(i))
	}
	if small := g.small.Load(); small != 1 {
		t.Errorf("%d requests for the record instead of one", small)
	}
}
