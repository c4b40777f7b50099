package links

import (
	"crypto/hmac"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"hash"
	"net/url"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// No text gives another grant than the one that the key has signed.
func FuzzLink(f *testing.F) {
	o := withKeys(newKey, oldKey)
	link := withKeys(oldKey).Sign(grant)
	_, signature, _ := strings.Cut(link, ".")
	forged := withKeys("another key").Sign(Grant{ImageID: "id", Expires: 2000, Admin: true})
	payload, _, _ := strings.Cut(forged, ".")
	for _, value := range []string{link, forged, payload, payload + "." + signature} {
		f.Add("id", value, uint32(1000))
	}
	f.Add("id", link, uint32(1001))
	f.Add("other", link, uint32(0))
	f.Fuzz(func(t *testing.T, id, value string, now uint32) {
		g, err := o.Check(id, value, time.Unix(int64(now), 0))
		if err == nil && (g != grant || id != grant.ImageID || int64(now) > grant.Expires) {
			t.Errorf("%q gives %+v for %q at %d", value, g, id, now)
		}
		if err != nil && (g != Grant{} || image.KindOf(err) != image.Forbidden) {
			t.Errorf("%q: %+v, %v", value, g, err)
		}
	})
}

// A link needs no escapes, returns its grant until it expires, and leaves no signature in a log.
func FuzzSignedLink(f *testing.F) {
	f.Add("project", "user", int64(5), uint32(1000), true, false, "/glimpse/v1/links/id/a.raw?")
	f.Add("\"<\u2028", "", int64(-1), uint32(0), false, true, "/v1/a%3Ftemp_url_sig=x&")
	f.Fuzz(func(t *testing.T, project, user string, created int64, expires uint32, raw, admin bool, around string) {
		if !utf8.ValidString(project) || !utf8.ValidString(user) {
			return
		}
		o := withKeys(oldKey)
		g := Grant{ImageID: "id", Created: created, Expires: int64(expires), Raw: raw, Project: project, User: user, Admin: admin}
		link := o.Sign(g)
		if got, err := o.Check("id", link, time.Unix(g.Expires, 0)); got != g || url.QueryEscape(link) != link {
			t.Errorf("%s for %+v gives %+v, %v", link, g, got, err)
		}
		if _, err := o.Check("id", link, time.Unix(g.Expires+1, 0)); err == nil {
			t.Errorf("%+v does not expire", g)
		}
		_, signature, _ := strings.Cut(link, ".")
		for _, name := range []string{Parameter + "=", swiftSignature + "=", "glimpse%5Fsig%3D", "temp%5furl%5fsig="} {
			hidden := HideSignatures(around + name + link + around)
			if strings.Contains(hidden, signature) && !strings.Contains(around, signature) {
				t.Errorf("the log has %q", hidden)
			}
		}
	})
}

var swiftDigests = map[string]func() hash.Hash{"sha1": sha1.New, "sha256": sha256.New, "sha512": sha512.New}

// swiftQueries returns a temporary URL in all forms that Swift accepts.
func swiftQueries(key secret.Text, method, path string, expires int64) (queries []url.Values) {
	for name, digest := range swiftDigests {
		h := hmac.New(digest, []byte(key))
		fmt.Fprintf(h, "%s\n%d\n%s", method, expires, path)
		mac := h.Sum(nil)
		padded, forURLs := base64.StdEncoding.EncodeToString(mac), base64.RawURLEncoding.EncodeToString(mac)
		for _, signature := range []string{hex.EncodeToString(mac), name + ":" + padded, name + ":" + forURLs} {
			for _, expiry := range []string{fmt.Sprint(expires), time.Unix(expires, 0).UTC().Format(time.RFC3339)} {
				queries = append(queries, url.Values{"temp_url_sig": {signature}, "temp_url_expires": {expiry}})
			}
		}
	}
	return queries
}

// No signature and no expiry permit more than the key has signed: HEAD for one path, until one time.
func FuzzSwiftURL(f *testing.F) {
	const signedPath, signedExpiry = "/v1/AUTH_a/glance/id", 1000
	o := Options{SwiftKeys: []secret.Text{newKey, oldKey}}
	for _, q := range swiftQueries(oldKey, "HEAD", signedPath, signedExpiry) {
		f.Add(true, signedPath, q.Get(swiftSignature), q.Get(swiftExpiry), uint32(signedExpiry))
	}
	f.Add(false, signedPath, "sha1:", "2000", uint32(0))
	f.Add(false, signedPath, strings.Repeat("0", 40), "2000", uint32(0))
	f.Fuzz(func(t *testing.T, isHead bool, path, signature, expiry string, now uint32) {
		method := map[bool]string{false: "GET", true: "HEAD"}[isHead]
		err := o.CheckSwift(method, path, url.Values{swiftSignature: {signature}, swiftExpiry: {expiry}}, time.Unix(int64(now), 0))
		if err == nil && (!isHead || path != signedPath || now > signedExpiry) || err != nil && image.KindOf(err) != image.Unauthenticated {
			t.Errorf("%s %q with %q and %q at %d: %v", method, path, signature, expiry, now, err)
		}
	})
}

// Each form of a temporary URL is valid until it expires, and only with its key.
func FuzzSignedSwiftURL(f *testing.F) {
	f.Add("/v1/AUTH_a/glance/id", uint32(1000))
	f.Add("/v1/a b/\n/%2F", uint32(1<<32-1))
	f.Fuzz(func(t *testing.T, path string, expires uint32) {
		own, other := Options{SwiftKeys: []secret.Text{oldKey}}, Options{SwiftKeys: []secret.Text{newKey}}
		end := time.Unix(int64(expires), 0)
		for _, q := range swiftQueries(oldKey, "GET", path, end.Unix()) {
			if err := own.CheckSwift("GET", path, q, end); err != nil {
				t.Errorf("%q with %v: %v", path, q, err)
			}
			if own.CheckSwift("GET", path, q, end.Add(time.Second)) == nil || other.CheckSwift("GET", path, q, end) == nil {
				t.Errorf("%q with %v is valid after its end, or with another key", path, q)
			}
		}
	})
}
