package api

import (
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"testing"

	"glimpse/backends/backendtest"
)

func diskPath(id string) string {
	sum := sha1.Sum([]byte(id))
	return "/glimpse/v1/disks/" + hex.EncodeToString(sum[:])
}

func TestDiskNameIsSecretLikeTheImage(t *testing.T) {
	n := newNode(t, nil)
	id := n.newActiveImage(memberToken, "", backendtest.MakeData(1000))
	unknown := n.get(memberToken, diskPath("another id"))
	for token, want := range map[string]int{memberToken: 200, adminToken: 200, otherToken: 404, readerToken: 404, "": 401} {
		r := n.get(token, diskPath(id))
		if r.code != want || want == 404 && string(r.body) != string(unknown.body) {
			t.Errorf("%q: %d %s", token, r.code, r.body)
		}
	}
	for _, name := range []string{"x", id, fmt.Sprintf("%042d", 0)} {
		if r := n.get(memberToken, "/glimpse/v1/disks/"+name); r.code != 400 {
			t.Errorf("%s: %d %s", name, r.code, r.body)
		}
	}
}
