package links

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"glimpse/registry/base/secret"
)

// A short link has its grant in a segment of the path, for programs that accept no query and at most MaxShortLength characters.
// The segment begins with Parameter, so HideSignatures of all versions finds it.

// MaxShortLength is the limit of some BMCs for the whole URL.
const MaxShortLength = 255

const (
	shortPrefix  = Parameter + "-"
	shortPurpose = "glimpse short link 1\n"
	shortMACSize = 16 // HMAC-SHA-256-128, as in RFC 4868
)

// Bits in the first byte of a short grant.
const (
	flagRaw = 1 << iota
	flagAdmin
)

// SignShort returns the segment of the path. Links must be enabled.
func (o Options) SignShort(g Grant) string {
	b := []byte{0}
	if g.Raw {
		b[0] |= flagRaw
	}
	if g.Admin {
		b[0] |= flagAdmin
	}
	b = appendID(appendID(binary.AppendVarint(binary.AppendVarint(b, g.Created), g.Expires), g.Project), g.User)
	return shortPrefix + encoding.EncodeToString(append(b, shortMAC(o.Keys[0], g.ImageID, b)...))
}

func shortMAC(key secret.Text, imageID string, payload []byte) []byte {
	return sign(sha256.New, key, shortPurpose+imageID+"\n"+string(payload))[:shortMACSize]
}

// appendID needs half of the space for the hexadecimal ids of Keystone. The lowest bit of the length marks them.
func appendID(b []byte, id string) []byte {
	if packed, err := hex.DecodeString(id); err == nil && hex.EncodeToString(packed) == id {
		return append(binary.AppendUvarint(b, uint64(len(packed))<<1|1), packed...)
	}
	return append(binary.AppendUvarint(b, uint64(len(id))<<1), id...)
}

// CheckShort is Check for the result of SignShort.
func (o Options) CheckShort(imageID, segment string, now time.Time) (Grant, error) {
	text, ok := strings.CutPrefix(segment, shortPrefix)
	b, err := encoding.DecodeString(text)
	if !ok || err != nil || len(b) <= shortMACSize {
		return Grant{}, errInvalid
	}
	payload, mac := b[:len(b)-shortMACSize], b[len(b)-shortMACSize:]
	//mutate:false TestShortLinkHasTheSameGrant
	if !slices.ContainsFunc(o.Keys, func(key secret.Text) bool { return hmac.Equal(mac, shortMAC(key, imageID, payload)) }) {
		return Grant{}, errInvalid
	}
	g := Grant{ImageID: imageID, Raw: payload[0]&flagRaw != 0, Admin: payload[0]&flagAdmin != 0}
	rest := bytes.NewBuffer(payload[1:]) // a node has signed it, so it is complete
	g.Created, _ = binary.ReadVarint(rest)
	g.Expires, _ = binary.ReadVarint(rest)
	g.Project = readID(rest)
	g.User = readID(rest)
	return g.unlessExpired(now)
}

func readID(b *bytes.Buffer) string {
	length, _ := binary.ReadUvarint(b)
	id := b.Next(int(min(length>>1, uint64(b.Len()))))
	if length&1 != 0 {
		return hex.EncodeToString(id)
	}
	return string(id)
}
