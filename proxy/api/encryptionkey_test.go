package api

import (
	"context"
	"testing"
	"uuid"

	"glimpse/registry/base/secret"
)

func TestEncryptionKeyIsDeletedWithImage(t *testing.T) {
	var deleted []string
	n := newNode(t, func(c *Config) {
		c.DeleteKey = func(_ context.Context, id uuid.UUID, token secret.Text) error {
			deleted = append(deleted, id.String()+" "+token.Reveal())
			return nil
		}
	})
	key := uuid.New().String()
	for policy, want := range map[string]int{"on_image_deletion": 1, "do_not_delete": 0} {
		id := n.newImage(memberToken, `, "protected": true, "cinder_encryption_key_id": "`+key+`", "cinder_encryption_key_deletion_policy": "`+policy+`"`)
		deleted = nil
		if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 403 || len(deleted) > 0 {
			t.Errorf("a protected image: %d, deleted %q", r.code, deleted)
		}
		n.patch(memberToken, id, `[{"op": "replace", "path": "/protected", "value": false}]`)
		if r := n.request(memberToken, "DELETE", "/v2/images/"+id, ""); r.code != 204 || len(deleted) != want || want == 1 && deleted[0] != key+" "+memberToken {
			t.Errorf("%s: %d, deleted %q", policy, r.code, deleted)
		}
	}
}
