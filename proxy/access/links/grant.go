package links

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"hash"
	"regexp"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// Parameter is the query parameter with the result of Sign. It is the only one, because "&" needs quotes in many places.
const Parameter = "glimpse_sig"

// Grant says what the owner of a link may download. Nodes ignore unknown fields, so a field that restricts a link needs a
// new purpose.
type Grant struct {
	ImageID string `json:"-"` // is in the path
	Created int64  `json:"c"` // of the image, in Unix time: another image can get the id after a purge
	Expires int64  `json:"e"` // in Unix time
	Raw     bool   `json:"r,omitempty"`

	// The maker of the link.
	Project string `json:"p,omitempty"`
	User    string `json:"u,omitempty"`
	Admin   bool   `json:"a,omitempty"` // true: an admin made the link for an image that is invisible to Project
}

// purpose begins each signed text.
const purpose = "glimpse link 1\n"

var encoding = base64.RawURLEncoding.Strict()

// Sign returns the value of Parameter. Links must be enabled.
func (o Options) Sign(g Grant) string {
	text, _ := json.Marshal(g) // never fails for texts and numbers
	payload := encoding.EncodeToString(text)
	//mutate:replace TestNodesInNeighbouringStepsOfKeyChangeAcceptEachOthersLinks o.Keys[0] => o.Keys[len(o.Keys)-1]
	return payload + "." + encoding.EncodeToString(sign(sha256.New, o.Keys[0], signedText(g.ImageID, payload)))
}

//mutate:replace TestChangedLinkIsRefused + imageID + => +
func signedText(imageID, payload string) string { return purpose + imageID + "\n" + payload }

// Check returns the grant in a value of Parameter, if it is for this image and has not expired.
func (o Options) Check(imageID, value string, now time.Time) (Grant, error) {
	payload, signature, _ := strings.Cut(value, ".")
	mac, macErr := encoding.DecodeString(signature)
	text, textErr := encoding.DecodeString(payload)
	g := Grant{ImageID: imageID}
	//mutate:replace TestNodesInNeighbouringStepsOfKeyChangeAcceptEachOthersLinks o.Keys, => slices.Concat(o.Keys, o.SwiftKeys),
	valid := macErr == nil && textErr == nil && isSigned(sha256.New, o.Keys, signedText(imageID, payload), mac)
	//mutate:replace TestChangedLinkIsRefused !valid => !valid && false
	if !valid || json.Unmarshal(text, &g) != nil {
		return Grant{}, errInvalid
	}
	return g.unlessExpired(now)
}

var errInvalid = image.Errorf(image.Forbidden, "The link is incomplete or changed, or this node does not have its key.")

func (g Grant) unlessExpired(now time.Time) (Grant, error) {
	//mutate:false TestLinkExpires
	if now.Unix() > g.Expires {
		return Grant{}, image.Errorf(image.Forbidden, "The link has expired.")
	}
	return g, nil
}

func sign(digest func() hash.Hash, key secret.Text, text string) []byte {
	h := hmac.New(digest, []byte(key))
	_, _ = h.Write([]byte(text)) // never fails
	return h.Sum(nil)
}

func isSigned(digest func() hash.Hash, keys []secret.Text, text string, mac []byte) bool {
	return slices.ContainsFunc(keys, func(key secret.Text) bool { return hmac.Equal(mac, sign(digest, key, text)) })
}

// signatures match both parameters with their values. Some clients escape underscores, or the whole query.
var signatures = regexp.MustCompile(strings.ReplaceAll(`(`+Parameter+`|`+swiftSignature+`)[^&]*`, "_", "(?:_|%5[Ff])"))

// HideSignatures replaces the signatures in a path or a query. It also finds those that a client has escaped into the path.
func HideSignatures(target string) string {
	if !strings.Contains(target, "sig") {
		return target
	}
	return signatures.ReplaceAllString(target, "$1=***")
}
