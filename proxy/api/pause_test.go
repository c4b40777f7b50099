package api

import (
	"context"
	"errors"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry/base/secret"
)

// The key manager and a Glance with staged data work for the original.
func TestCopyDeletesNothingThroughOtherServices(t *testing.T) {
	g := newOtherGlance(t, 204)
	n := newNode(t, func(c *Config) {
		forwardTo(t, g.URL)(c)
		c.DeleteKey = func(context.Context, uuid.UUID, secret.Text) error {
			t.Error("the key is deleted")
			return nil
		}
	})
	db := n.registry
	testkit.Must(t, errors.Join(db.Join(t.Context(), "original"), db.Join(t.Context(), "copy")))
	key := uuid.New().String()
	encrypted := `, "cinder_encryption_key_id": "` + key + `", "cinder_encryption_key_deletion_policy": "on_image_deletion"`
	for _, id := range []string{n.newImage(memberToken, encrypted), n.stagedElsewhere(g.URL)} {
		if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 || len(g.requests) > 0 {
			t.Errorf("%d, forwarded %q", r.code, g.requests)
		}
	}
	if kept, err := db.KeptKeys(t.Context()); err != nil || len(kept) != 1 || kept[0].KeyID != key {
		t.Errorf("the claim would list the keys %v, %v", kept, err)
	}
}
