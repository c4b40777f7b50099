package links

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

var (
	oldKey = secret.Text(strings.Repeat("a", minKeyLength))
	newKey = secret.Text(strings.Repeat("b", minKeyLength))
	grant  = Grant{ImageID: "id", Created: 5, Expires: 1000, Raw: true, Project: "p", User: "u"}
	before = time.Unix(999, 0)
)

func withKeys(keys ...secret.Text) Options { return Options{Keys: keys} }

func TestChangedLinkIsRefused(t *testing.T) {
	o := withKeys(oldKey)
	link := o.Sign(grant)
	if got, err := o.Check("id", link, before); got != grant || err != nil {
		t.Fatalf("%+v, %v", got, err)
	}
	if _, err := o.Check("other", link, before); err == nil {
		t.Error("the link is valid for another image")
	}
	for i := range link {
		for _, changed := range []string{link[:i], link[:i] + "A" + link[i+1:], link[:i] + "B" + link[i+1:], link + "A"} {
			if _, err := o.Check("id", changed, before); changed != link && image.KindOf(err) != image.Forbidden {
				t.Errorf("%s: %v", changed, err)
			}
		}
	}
}

func TestLinkExpires(t *testing.T) {
	o := withKeys(oldKey)
	for now, valid := range map[int64]bool{999: true, 1000: true, 1001: false} {
		if _, err := o.Check("id", o.Sign(grant), time.Unix(now, 0)); (err == nil) != valid {
			t.Errorf("at %d: %v", now, err)
		}
	}
}

func TestNodesInNeighbouringStepsOfKeyChangeAcceptEachOthersLinks(t *testing.T) {
	steps := []Options{withKeys(oldKey), withKeys(oldKey, newKey), withKeys(newKey, oldKey), withKeys(newKey)}
	for i := range steps[1:] {
		for _, pair := range [][2]Options{{steps[i], steps[i+1]}, {steps[i+1], steps[i]}} {
			if _, err := pair[0].Check("id", pair[1].Sign(grant), before); err != nil {
				t.Errorf("step %d: %v", i+1, err)
			}
		}
	}
	for _, o := range []Options{steps[3], {}, {SwiftKeys: []secret.Text{oldKey}}} {
		if _, err := o.Check("id", steps[0].Sign(grant), before); err == nil {
			t.Error("a node without the key accepts the link")
		}
	}
}

// The queries are results of generate_temp_url in python-swiftclient, with oldKey.
func TestSwiftURLs(t *testing.T) {
	const path = "/v1/AUTH_a/glance/id"
	const (
		withSHA1   = "temp_url_sig=b5405c9d290ef70c5e5e122f5b1854f6ad1b22d0&temp_url_expires=1000"
		withSHA256 = "temp_url_sig=d20b657f979da600524c0fff794246f1f050bd4187a01b94f155d603a1ca3fa9&temp_url_expires=1000"
		withSHA512 = "temp_url_sig=sha512:lMfkWMHDcwMOCPalcamvXGXKNbKstBQSUNX1WTqjZg_PgW1YFxuRX7lB0MSA7e-tWr80y_ZmBPqgojSWGt18tg" +
			"&temp_url_expires=1000"
		withISOTime = "temp_url_sig=b5405c9d290ef70c5e5e122f5b1854f6ad1b22d0&temp_url_expires=1970-01-01T00:16:40Z"
		forHEAD     = "temp_url_sig=f018dd7375f1a438ad1fcc0ab2955a685a3812aa&temp_url_expires=1000"
		forPUT      = "temp_url_sig=f835d5491267035a30d7512f2584868dd0182af4&temp_url_expires=1000"
		forNetwork  = "temp_url_sig=ae50d5177ae756a11aca027bce02d5a75f52fdfe&temp_url_expires=1000&temp_url_ip_range=192.0.2.1"
	)
	o := Options{SwiftKeys: []secret.Text{newKey, oldKey}}
	for _, c := range []struct {
		valid               bool
		method, path, query string
		now                 int64
	}{
		{true, "GET", path, withSHA1, 1000},
		{true, "HEAD", path, withSHA1, 999},
		{true, "GET", path, withSHA256, 999},
		{true, "GET", path, withSHA512, 999},
		{true, "GET", path, withISOTime, 999},
		{true, "HEAD", path, forHEAD, 999},
		{false, "GET", path, forHEAD, 999},
		{false, "GET", path, forPUT, 999},
		{false, "GET", path, forNetwork, 999},
		{false, "GET", path, withSHA1, 1001},
		{false, "GET", path + "2", withSHA1, 999},
		{false, "GET", path, strings.Replace(withSHA1, "=1000", "=1001", 1), 999},
		{false, "GET", path, "temp_url_sig=&temp_url_expires=1000", 999},
		{false, "GET", path, "", 999},
	} {
		query, _ := url.ParseQuery(c.query)
		if err := o.CheckSwift(c.method, c.path, query, time.Unix(c.now, 0)); (err == nil) != c.valid {
			t.Errorf("%+v: %v", c, err)
		}
		if withKeys(oldKey).CheckSwift(c.method, c.path, query, before) == nil {
			t.Errorf("%+v is valid with a key for links", c)
		}
	}
}

func TestUnsafeKeysAreRefused(t *testing.T) {
	for _, c := range []struct {
		Options
		inFront bool
		want    string
	}{
		{Options{Keys: []secret.Text{oldKey}, SwiftKeys: []secret.Text{newKey}}, false, ""},
		{Options{}, true, ""},
		{withKeys(oldKey), true, "links.keys"},
		{withKeys(oldKey, ""), false, "links.keys"},
		{Options{SwiftKeys: []secret.Text{"short"}}, false, "links.swift_keys"},
		{Options{Keys: []secret.Text{newKey, oldKey}, SwiftKeys: []secret.Text{oldKey}}, false, "links.swift_keys"},
	} {
		got := ""
		c.Validate(c.inFront, func(key, _ string, _ ...any) { got += key })
		if got != c.want {
			t.Errorf("%+v: mistakes in %q", c, got)
		}
	}
}
