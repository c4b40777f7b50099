package links

import (
	"strings"
	"testing"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

func TestShortLinkHasTheSameGrant(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	o := Options{Keys: []secret.Text{"first key"}}
	for _, want := range []Grant{
		{Project: strings.Repeat("a", 32), User: strings.Repeat("b", 64), Raw: true},
		{Project: "ABCD", User: "näme", Admin: true},
		{},
	} {
		want.ImageID, want.Created, want.Expires = "image", now.Unix()-5, now.Unix()
		segment := o.SignShort(want)
		got, err := Options{Keys: []secret.Text{"new key", "first key"}}.CheckShort("image", segment, now)
		if err != nil || got != want || len(segment) > 120 || HideSignatures("/a/"+segment+"/b.iso") != "/a/glimpse_sig=***" {
			t.Errorf("%s gives %+v, %v; want %+v", segment, got, err, want)
		}
		isRefused := func(o Options, id, segment string, at time.Time) {
			t.Helper()
			if _, err := o.CheckShort(id, segment, at); image.KindOf(err) != image.Forbidden {
				t.Errorf("%s for %s: %v", segment, id, err)
			}
		}
		isRefused(o, "other", segment, now)
		isRefused(o, "image", segment, now.Add(time.Second))
		isRefused(Options{Keys: []secret.Text{"other key"}}, "image", segment, now)
		for i := range segment {
			isRefused(o, "image", segment[:i], now)
			isRefused(o, "image", segment[:i]+string(segment[i]^1)+segment[i+1:], now)
		}
	}
}
