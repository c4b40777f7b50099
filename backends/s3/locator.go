package s3

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"glimpse/backends"

	"github.com/aws/aws-sdk-go-v2/service/s3"
)

var (
	errLocator       = errors.New("s3: the location does not belong to this store")
	errNoCredentials = errors.New("s3: the location has no credentials, and this store did not write its object for the image")
)

// location is a parsed URL in the format of Glance:
//
//	s3://[access:secret@]host[:port][/path]/bucket/key
//
// The scheme is s3+https if the server uses TLS. The URL has no escape sequences, and the
// secret may contain slashes.
type location struct {
	access, secret    string
	host, bucket, key string // host includes the port and the path
}

// parseLocation parses a URL as Glance does, and refuses those that Glance would misunderstand.
func parseLocation(text string) (l location, ok bool) {
	scheme, rest, _ := strings.Cut(text, "://")
	switch {
	case scheme != "s3" && scheme != "s3+http" && scheme != "s3+https",
		strings.Contains(rest, "://"), strings.ContainsAny(rest, "?# \\"), strings.ContainsFunc(rest, isControl):
		return l, false
	}
	if creds, path, with := strings.Cut(rest, "@"); with {
		access, secret, two := strings.Cut(creds, ":")
		if !two || access == "" || secret == "" || strings.ContainsAny(secret, ":") {
			return l, false
		}
		l.access, l.secret, rest = access, secret, path
	}
	parts := strings.Split(strings.Trim(rest, "/"), "/")
	if len(parts) < 3 {
		return l, false
	}
	l.host = strings.Join(parts[:len(parts)-2], "/")
	l.bucket, l.key = parts[len(parts)-2], parts[len(parts)-1]
	return l, !strings.Contains(rest, "@") && isBucketName(l.bucket) && l.key != "." && l.key != ".." && l.key != ""
}

func isControl(r rune) bool { return r < ' ' || r == 0x7f }

// isBucketName refuses characters that change the path of a URL. The server checks the rest.
func isBucketName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/:@?#%\\ ") && !strings.ContainsFunc(name, isControl)
}

// locationHost returns an endpoint in the format of locations, without its scheme.
func locationHost(u *url.URL) string { return strings.Trim(u.Host+u.Path, "/") }

// sameHost compares the hosts of two locations, with or without the default port.
func sameHost(a, b string, https bool) bool {
	port := ":80"
	if https {
		port = ":443"
	}
	norm := func(h string) string {
		host, path, _ := strings.Cut(h, "/")
		return strings.TrimSuffix(strings.ToLower(host), port) + "/" + path
	}
	return norm(a) == norm(b)
}

// Owns returns a function that recognizes the locations in the buckets of the store, with any credentials.
func (c Config) Owns() func(backends.Locator) bool {
	u, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil
	}
	host, https := locationHost(u), u.Scheme == "https"
	return func(at backends.Locator) bool {
		l, ok := parseLocation(at.Reveal())
		return ok && c.namesBucket(l.bucket) && sameHost(l.host, host, https)
	}
}

// locator returns the location of a key in the store's bucket, in the format of Glance.
func (s *Store) locator(key string) backends.Locator {
	scheme, creds := "s3", ""
	if s.https {
		scheme = "s3+https"
	}
	k := s.keys.Load()
	if s.config.LocationCredentials && isReadableByGlance(k.access) && isReadableByGlance(k.secret) {
		creds = k.access + ":" + k.secret + "@"
	}
	return backends.NewLocator(scheme + "://" + creds + s.host + "/" + s.config.Bucket + "/" + key).AsOwn()
}

// isReadableByGlance reports whether Glance can parse a credential in a location.
func isReadableByGlance(cred string) bool {
	return !strings.ContainsAny(cred, ":@?#[] \\") && !strings.Contains(cred, "//") && strings.Trim(cred, "/") == cred && !strings.ContainsFunc(cred, func(r rune) bool { return r <= ' ' || r >= 0x7f })
}

// objectRef is an object on the server, with a client that has the credentials for it.
type objectRef struct {
	bucket, key string
	client      *s3.Client
}

// resolveLocation uses the current credentials of the store only for objects that it wrote into its own buckets, and
// the credentials in the URL for all others. Requests go to the configured endpoint, also if an own location has a
// former address.
func (s *Store) resolveLocation(at backends.Locator) (objectRef, error) {
	l, ok := parseLocation(at.Reveal())
	if !ok {
		return objectRef{}, errLocator
	}
	k := s.keys.Load()
	o := objectRef{bucket: l.bucket, key: l.key, client: k.client}
	switch {
	case at.IsOwn() && l.bucket == s.config.Bucket, at.MayBeFormer(l.key) && s.config.namesBucket(l.bucket):
		return o, nil
	case at.MayBeFormer(l.key) && (l.access == "" || !sameHost(l.host, s.host, s.https)):
		return objectRef{}, fmt.Errorf("s3: %w", backends.ErrUnnamedPlace)
	case !sameHost(l.host, s.host, s.https):
		return objectRef{}, errLocator
	case l.access == "":
		//mutate:delete TestCredentialsForLocation
		return objectRef{}, errNoCredentials
	case l.access != k.access || l.secret != k.secret:
		// This needs a separate client. The SDK caches signing keys by access key only: with a shared client, a user
		// who knows the store's access key could use its secret key.
		//mutate:replace TestCredentialsForLocation s.newClient(l.access, l.secret) => k.client
		o.client = s.newClient(l.access, l.secret)
	}
	return o, nil
}

func (c Config) namesBucket(name string) bool {
	return name == c.Bucket || slices.Contains(c.FormerBuckets, name)
}

// NamePlace implements backends.PlaceNamer.
func (s *Store) NamePlace(_ context.Context, at backends.Locator) (missing string, isStores bool) {
	l, ok := parseLocation(at.Reveal())
	switch {
	case !ok || !at.MayBeFormer(l.key):
		return "", false
	case s.config.namesBucket(l.bucket):
		return "", true
	//mutate:false cmd/glimpse/node/storage.TestSurveyOnlyCountsLocationsOfUsers
	case l.access != "" && l.access != s.keys.Load().access:
		return "", false
	}
	return l.bucket, true
}
