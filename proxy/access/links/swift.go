package links

import (
	"crypto/sha1" //nolint:gosec // Ironic signs with HMAC-SHA1, which collisions of SHA-1 don't weaken
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"encoding/hex"
	"hash"
	"net/url"
	"strconv"
	"strings"
	"time"

	"glimpse/registry/image"
)

const swiftSignature, swiftExpiry = "temp_url_sig", "temp_url_expires"

// SwiftObject returns the last part of a path of the form /v1/ACCOUNT/CONTAINER/OBJECT.
func SwiftObject(path string) (name string, ok bool) {
	rest, ok := strings.CutPrefix(path, "/v1/")
	if !ok || strings.Count(rest, "/") != 2 {
		return "", false
	}
	return rest[strings.LastIndexByte(rest, '/')+1:], true
}

// CheckSwift returns an error unless a GET or HEAD request has a valid temporary URL. path has no escapes. As in Swift, the
// signature for GET also permits HEAD. Signatures for a prefix or for a range of addresses are never valid.
func (o Options) CheckSwift(method, path string, query url.Values, now time.Time) error {
	digest, mac := parseSwiftSignature(query.Get(swiftSignature))
	expires, ok := parseSwiftExpiry(query.Get(swiftExpiry))
	signedFor := func(method string) bool {
		//mutate:replace TestSwiftURLs o.SwiftKeys, => append(o.SwiftKeys, o.Keys...),
		return isSigned(digest, o.SwiftKeys, method+"\n"+strconv.FormatInt(expires, 10)+"\n"+path, mac)
	}
	//mutate:replace TestSwiftURLs !signedFor("GET") => false
	if !ok || digest == nil || !signedFor("GET") && !signedFor(method) {
		return image.Errorf(image.Unauthenticated, "The temporary URL is invalid, or this node does not have its key.")
	}
	//mutate:false TestSwiftURLs
	if now.Unix() > expires {
		return image.Errorf(image.Unauthenticated, "The temporary URL has expired.")
	}
	return nil
}

// parseSwiftSignature accepts hexadecimal digits, or a form like sha512:BASE64. digest is nil for other texts.
func parseSwiftSignature(text string) (digest func() hash.Hash, mac []byte) {
	mac, err := hex.DecodeString(text)
	if _, coded, named := strings.Cut(text, ":"); named {
		mac, err = base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(coded))
	}
	if err != nil {
		return nil, nil
	}
	return map[int]func() hash.Hash{sha1.Size: sha1.New, sha256.Size: sha256.New, sha512.Size: sha512.New}[len(mac)], mac
}

// parseSwiftExpiry accepts Unix time and ISO 8601 in UTC.
func parseSwiftExpiry(text string) (unix int64, ok bool) {
	if t, err := time.Parse("2006-01-02T15:04:05Z", text); err == nil {
		return t.Unix(), true
	}
	unix, err := strconv.ParseInt(text, 10, 64)
	return unix, err == nil
}
