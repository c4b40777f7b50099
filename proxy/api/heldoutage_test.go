package api

import (
	"context"
	"sync/atomic"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/registry"
	"glimpse/registry/image"
)

// awayDisks does not answer the calls of the method that away names.
type awayDisks struct {
	registry.Disks
	away atomic.Value
}

var errDatabaseAway = image.Errorf(image.Unavailable, "The database does not answer.")

func (d *awayDisks) HeldImage(ctx context.Context, id string) (image.Image, error) {
	if d.away.Load() == "HeldImage" {
		return image.Image{}, errDatabaseAway
	}
	return d.Disks.HeldImage(ctx, id)
}

func (d *awayDisks) IsHolder(ctx context.Context, id, user string) (bool, error) {
	if d.away.Load() == "IsHolder" {
		return false, errDatabaseAway
	}
	return d.Disks.IsHolder(ctx, id, user)
}

// The outage begins after the node has learned that the image is deleted.
func TestHeldImageIsNotDeniedDuringOutage(t *testing.T) {
	disks := new(awayDisks)
	n := newNode(t, func(c *Config) { c.Disks = disks })
	disks.Disks = n.registry
	id := n.newActiveImage(memberToken, `, "visibility": "private"`, backendtest.MakeData(1000))
	path := "/glimpse/v1/images/" + id
	if n.request(adminToken, "PUT", path+"/holds/a", "").code != 204 ||
		n.request(memberToken, "DELETE", "/v2/images/"+id, "").code != 204 {
		t.Fatal("the image is not held and deleted")
	}
	for _, c := range []struct {
		away, token string
		want        int
	}{{"HeldImage", adminToken, 503}, {"IsHolder", novaToken, 503}, {"HeldImage", memberToken, 404}, {"", adminToken, 200}} {
		disks.away.Store(c.away)
		if r := n.get(c.token, path+"/blocks?list=0"); r.code != c.want {
			t.Errorf("%+v: %d %s", c, r.code, r.body)
		}
	}
	disks.away.Store("HeldImage")
	if _, err := registry.WithHeldImages(n.registry, disks).Get(t.Context(), id); image.KindOf(err) != image.Unavailable {
		t.Errorf("below the cache: %v", err)
	}
}
