package s3

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/backends"
)

// The store opens its own objects with its current credentials, whatever their URLs contain.
// It opens the locations of users only with the credentials in them, and never contacts
// another server.
func TestCredentialsForLocation(t *testing.T) {
	c := config("https://s3.example.org", "AK", "current")
	c.Bucket = "images"
	s := openStore(t, c)
	for text, want := range map[string]struct{ own, user string }{ // expected secret key, or "" for an error
		"s3+https://s3.example.org/images/k":             {"current", ""},
		"s3+https://S3.Example.org:443/images/k":         {"current", ""},
		"s3://s3.example.org/images/k":                   {"current", ""},
		"s3://AK:current@s3.example.org/images/k":        {"current", "current"},
		"s3://AK:former@s3.example.org/images/k":         {"current", "former"},
		"s3://OLD:former@s3.example.org/images/k":        {"current", "former"},
		"s3://other:key@s3.example.org/theirs/k":         {"key", "key"},
		"s3://s3.example.org/theirs/k":                   {},
		"s3://s3.example.org:8443/images/k":              {"current", ""}, // a former address of the server
		"s3://169.254.169.254/images/k":                  {"current", ""},
		"s3://169.254.169.254/theirs/k":                  {},
		"s3://AK:current@evil.example.org/images/k":      {"current", ""},
		"s3://AK:current@evil.example.org/theirs/k":      {},
		"s3://AK:current@s3.example.org@evil.org/imgs/k": {},
	} {
		for at, want := range map[backends.Locator]string{backends.NewLocator(text).AsOwn(): want.own, backends.NewLocator(text): want.user} {
			o, err := s.resolveLocation(at)
			if (err == nil) != (want != "") {
				t.Errorf("%s, own=%t: %v", text, at.IsOwn(), err)
			}
			if err != nil {
				continue
			}
			creds, err := o.client.Options().Credentials.Retrieve(t.Context())
			if err != nil || creds.SecretAccessKey != want {
				t.Errorf("%s, own=%t: opened as %s with the secret %q, %v", text, at.IsOwn(), creds.AccessKeyID, creds.SecretAccessKey, err)
			}
		}
	}
}

func TestStoreRecognizesItsLocations(t *testing.T) {
	c := config("https://s3.example.org", "AK", "hush")
	c.Bucket = "images"
	owns := c.Owns()
	for text, want := range map[string]bool{
		"s3+https://AK:hush@s3.example.org/images/k":     true,
		"s3+https://OLD:key@s3.example.org:443/images/k": true,
		"s3://s3.example.org/images/k":                   true,
		"s3+https://AK:hush@s3.example.org/images2/k":    false,
		"s3+https://AK:hush@other.example.org/images/k":  false,
		"s3+https://AK:hush@s3.example.org:80/images/k":  false,
		"https://s3.example.org/images/k":                false,
	} {
		if got := owns(backends.NewLocator(text)); got != want {
			t.Errorf("%s: %t", text, got)
		}
	}
}

func TestSecretsAreNotPrinted(t *testing.T) {
	c := config("https://s3.example.org", "AKHUSH", "hush")
	for _, text := range []string{fmt.Sprintf("%v %+v %#v", c, c, c), fmt.Sprint(openStore(t, c).locator("k"))} {
		if strings.Contains(strings.ToLower(text), "hush") {
			t.Error(text)
		}
	}
}

func FuzzLocation(f *testing.F) {
	f.Add("s3+https://access:se/cret@host:443/path/bucket/key")
	f.Fuzz(func(t *testing.T, text string) {
		if l, ok := parseLocation(text); ok && (!isBucketName(l.bucket) || l.key == "" || strings.ContainsAny(l.key, "/?#")) {
			t.Errorf("%q: bucket %q, key %q", text, l.bucket, l.key)
		}
	})
}
