package image

import (
	"crypto/sha256"
	"encoding/hex"
	"path"
	"regexp"
	"strconv"
	"strings"

	"glimpse/registry/base/secret"
)

// StoreKey is the key under which the metadata of a location names its store.
const StoreKey = "store"

// LocationIn returns the location of an object in a store.
func LocationIn(store string, url secret.Text) Location {
	return Location{URL: url, Metadata: map[string]string{StoreKey: store}}
}

// Object is what the URL of a location names, whatever its credentials, escape sequences and server name are. A
// Glance may rewrite these.
type Object struct {
	kind      string // type of the store
	server    string // "": the URL does not say
	container string // folder, bucket, container or pool; "": the URL does not say
	Key       string
}

// Place returns the server and the folder, bucket, container or pool that the URL names. Each can be "".
func (o Object) Place() (server, container string) { return o.server, o.container }

// IsTwin reports whether two locations have the same key, and the same type of store or one bucket with two protocols.
// Stores move and get new names, so only the stores can tell whether twins are one object; see package
// proxy/images/twins.
func (l Location) IsTwin(o Location) bool {
	a, b := ParseObject(l.URL), ParseObject(o.URL)
	//mutate:replace proxy/images/twins.TestOneBucketWithTwoProtocolsHasOneObject || a.bucket() != "" => || false
	return a.Key == b.Key && (a.kind == b.kind || a.bucket() != "" && a.bucket() == b.bucket())
}

// bucket returns the name under which a server such as RadosGW can offer the container in both S3 and Swift, or "".
func (o Object) bucket() string {
	if o.kind != "s3" && o.kind != "swift" {
		return ""
	}
	name := Unescape(o.container)
	return name[strings.LastIndexByte(name, ':')+1:] // in S3, the tenant may precede the name
}

// MayShareObject reports whether two locations name the same object. It returns true also if that
// can't be decided. Therefore data may be deleted only if the result is false for all other
// locations. That is not enough for twins.
//
// A different server alone is no proof, because servers get new names and addresses. It needs the
// metadata of both locations, which names different stores.
func (l Location) MayShareObject(o Location) bool {
	if l.URL == o.URL {
		return true
	}
	a, b := ParseObject(l.URL), ParseObject(o.URL)
	switch {
	case a.kind != b.kind || a.Key != b.Key:
		return false
	case a.container != b.container && a.container != "" && b.container != "":
		return false
	case a.server == b.server || a.server == "" || b.server == "":
		return true
	}
	//mutate:true TestObjectsAreComparedByWhatTheyName
	return l.Metadata[StoreKey] == o.Metadata[StoreKey] || l.Metadata[StoreKey] == "" || o.Metadata[StoreKey] == ""
}

// ParseObject returns the object of any URL, also of those that no store can open.
func ParseObject(at secret.Text) Object {
	scheme, rest, ok := strings.Cut(at.Reveal(), "://")
	if !ok {
		return Object{Key: at.Reveal()}
	}
	switch scheme = strings.ToLower(scheme); scheme {
	case "file", "filesystem":
		return parseFile(rest)
	case "rbd":
		return parseRBD(rest)
	case "s3", "s3+http", "s3+https":
		return parseS3(rest)
	case "swift", "swift+http", "swift+https", "swift+config":
		return parseSwift(scheme, rest)
	}
	folder, key := cutLast(rest)
	return Object{scheme, "", folder, key}
}

// parseFile parses a path. Glance does not unescape it.
func parseFile(rest string) Object {
	folder, key := path.Split(path.Clean("/" + Unescape(strings.TrimPrefix(rest, "localhost"))))
	return Object{"file", "", folder, key}
}

// parseRBD parses fsid/pool/image/snapshot, or only the image, as in the past. Its snapshots are deleted together.
func parseRBD(rest string) Object {
	parts := strings.Split(rest, "/")
	if len(parts) != 4 {
		return Object{kind: "rbd", Key: rest}
	}
	return Object{"rbd", strings.ToLower(Unescape(parts[0])), Unescape(parts[1]), Unescape(parts[2])}
}

// parseS3 parses [access:secret@]host[:port][/path]/bucket/key. The secret may contain slashes.
func parseS3(rest string) Object {
	rest = rest[strings.LastIndexByte(rest, '@')+1:]
	rest, key := cutLast(strings.Trim(rest, "/"))
	server, bucket := cutLast(rest)
	host, folder, _ := strings.Cut(strings.ToLower(server), "/")
	// The scheme s3 can mean both ports.
	host = strings.TrimSuffix(strings.TrimSuffix(host, ":443"), ":80")
	return Object{"s3", host + "/" + strings.Trim(folder, "/"), bucket, key}
}

// parseSwift parses [user:key@]host[:port][/path]/container/object, or swift+config with a reference as the server.
// The port and the path of a server change with its version.
func parseSwift(scheme, rest string) Object {
	rest, key := cutLast(strings.TrimRight(rest, "/"))
	server, container := cutLast(rest)
	if scheme == "swift+config" {
		return Object{"swift", "", container, key}
	}
	at := strings.LastIndexByte(server, '@')                      // old URLs of Glance can have a slash in the key
	user, _, _ := strings.Cut(Unescape(server[:max(at, 0)]), ":") // the project, if there is one
	host, _, _ := strings.Cut(strings.ToLower(server[at+1:]), "/")
	host, _, _ = strings.Cut(host, ":")
	return Object{"swift", user + "@" + host, container, key}
}

// WithoutCredentials hides the credentials of S3 and Swift from callers of the API. A Glance of 2026 stores S3
// locations so.
func WithoutCredentials(at secret.Text) secret.Text {
	scheme, rest, _ := strings.Cut(at.Reveal(), "://")
	kind, _, _ := strings.Cut(strings.ToLower(scheme), "+")
	if _, address, ok := strings.CutLast(rest, "@"); ok && (kind == "s3" || kind == "swift") {
		return secret.Text(scheme + "://" + address)
	}
	return at
}

// IsWithoutSecret reports whether a URL may reach other nodes and files. Any part of a web server's URL can be a secret.
func IsWithoutSecret(url secret.Text) bool {
	scheme, rest, _ := strings.Cut(url.Reveal(), "://")
	switch kind, _, _ := strings.Cut(scheme, "+"); kind {
	case "file", "filesystem", "rbd", "mem":
		return true
	case "s3", "swift":
		return !strings.ContainsAny(rest, "@?")
	}
	return false
}

// LacksCredentials reports whether a URL works only with the credentials in the configuration of its store.
func LacksCredentials(url secret.Text) bool {
	scheme, rest, _ := strings.Cut(url.Reveal(), "://")
	return (scheme == "s3" || strings.HasPrefix(scheme, "s3+") || scheme == "swift+config") && !strings.Contains(rest, "@")
}

// cutLast cuts a path before its last part.
func cutLast(s string) (before, last string) {
	i := strings.LastIndexByte(s, '/')
	return s[:max(i, 0)], s[i+1:]
}

// escape matches an escaped byte in a URL.
var escape = regexp.MustCompile(`%[0-9A-Fa-f]{2}`)

// Unescape decodes a part of a URL as Python does: a percent sign without two hexadecimal digits means itself, as in
// the password 5%x.
func Unescape(s string) string {
	return escape.ReplaceAllStringFunc(s, func(e string) string {
		n, _ := strconv.ParseUint(e[1:], 16, 8) // the expression permits only valid numbers
		return string([]byte{byte(n)})
	})
}

// Identity returns a digest of the image and the object of a location, or "" if its URL can't be read, for example
// because of another key. Databases store it, so its input must never change. Names of servers and credentials may
// change, so they are no part of it.
func (l Location) Identity(imageID string) string {
	if !strings.Contains(l.URL.Reveal(), "://") {
		return ""
	}
	o := ParseObject(l.URL)
	sum := sha256.Sum256([]byte(strings.Join([]string{strings.ToLower(imageID), o.kind, o.container, o.Key}, "\x00")))
	return hex.EncodeToString(sum[:16])
}
