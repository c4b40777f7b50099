package image

import (
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"hash"
	"strings"
)

// Nova and Cinder copy the properties of an image to its snapshots, except those that begin with os_glance_. A snapshot has
// other data, so no image with data may keep ExpectedHashProperty.
const (
	// ExpectedHashProperty names the hash of the file that an image waits for. Users set it.
	ExpectedHashProperty = "glimpse_expected_hash"
	// VerifiedHashProperty takes its place after a file with this hash has arrived.
	VerifiedHashProperty = "os_glance_verified_hash"
	// RefusedHashProperty has the hash of a location that was refused in the background, where no answer can name it.
	RefusedHashProperty = "os_glance_refused_hash"
)

// FileHash is the SHA-256 or SHA-512 of a file, as algorithm:hex in lower case. "" means none.
type FileHash string

// ParseFileHash accepts hexadecimal digits in any case, with or without the algorithm before them.
func ParseFileHash(text string) (h FileHash, ok bool) {
	named, digits, hasName := strings.Cut(strings.ToLower(strings.TrimSpace(text)), ":")
	if !hasName {
		digits = named
	}
	sum, err := hex.DecodeString(digits)
	algorithm := map[int]string{sha256.Size: "sha256", sha512.Size: "sha512"}[len(sum)]
	if err != nil || algorithm == "" || hasName && strings.ReplaceAll(named, "-", "") != algorithm {
		return "", false
	}
	return FileHash(algorithm + ":" + digits), true
}

// Split returns the algorithm and the hexadecimal digits.
func (h FileHash) Split() (algorithm, digits string) {
	algorithm, digits, _ = strings.Cut(string(h), ":")
	return algorithm, digits
}

// New returns an empty hash with the algorithm of h.
func (h FileHash) New() hash.Hash {
	if algorithm, _ := h.Split(); algorithm == "sha256" {
		return sha256.New()
	}
	return sha512.New()
}

// SumOf returns the result of a SHA-256 or a SHA-512.
func SumOf(h hash.Hash) FileHash {
	sum, _ := ParseFileHash(hex.EncodeToString(h.Sum(nil)))
	return sum
}

// ErrUnexpectedHash is the cause of the errors of Check.
var ErrUnexpectedHash = errors.New("the file does not have the expected hash")

// Check returns an Invalid error with both values unless h is "" or found.
func (h FileHash) Check(found FileHash) error {
	//mutate:true proxy/images/importing.TestExpectedHashIsCheckedOnEveryWay
	if h == "" || h == found {
		return nil
	}
	return Wrap(Invalid, ErrUnexpectedHash, "The file has the hash "+string(found)+", but the image expects "+string(h)+".")
}

var errInvalidHash = Errorf(Invalid, "Invalid value for %s: it is not sha256: with 64 hexadecimal digits, or sha512: with 128.",
	ExpectedHashProperty)

// ExpectedHash returns the hash of the file that the image waits for, or "". A Glance stores invalid values too.
func (m Image) ExpectedHash() (FileHash, error) {
	text, isSet := m.Properties[ExpectedHashProperty]
	h, ok := ParseFileHash(text)
	if isSet && !ok {
		return "", errInvalidHash
	}
	return h, nil
}

// InheritsExpectedHash reports whether m is a snapshot of Nova with the property of the image of its server.
func (m Image) InheritsExpectedHash() bool {
	_, isSet := m.Properties[ExpectedHashProperty]
	return isSet && m.Properties["instance_uuid"] != "" && m.Properties["image_type"] != ""
}

// VerifiedHash returns the expected hash that the file of the image had when it arrived, or "".
func (m Image) VerifiedHash() FileHash { return FileHash(m.Properties[VerifiedHashProperty]) }

// SetVerifiedHash records that a file has arrived, and was compared with h. With "", nothing was compared.
func (m *Image) SetVerifiedHash(h FileHash) {
	delete(m.Properties, VerifiedHashProperty)
	delete(m.Properties, RefusedHashProperty)
	if h == "" {
		return
	}
	if m.Properties == nil {
		m.Properties = map[string]string{}
	}
	m.Properties[VerifiedHashProperty] = string(h)
}

// DataHash returns os_hash_value, or "" unless it is a SHA-256 or a SHA-512.
func (m Image) DataHash() FileHash {
	if m.HashAlgo == nil || m.HashValue == nil {
		return ""
	}
	h, _ := ParseFileHash(*m.HashAlgo + ":" + *m.HashValue)
	return h
}

// endExpectation is a part of each activation. So no way of arrival can skip the comparison.
func (m *Image) endExpectation() error {
	expected, err := m.ExpectedHash()
	switch {
	case err != nil:
		return err
	case m.Status == Queued && expected == "": // no file has arrived
		m.SetVerifiedHash("")
	//mutate:false proxy/api.TestLocationIsComparedWithExpectedHash
	case expected != "" && (m.Status == Queued || expected != m.VerifiedHash()):
		return Errorf(Conflict, "The data was not compared with %s. Set this property first, and then upload the file, "+
			"import it, or add its location with POST.", ExpectedHashProperty)
	}
	//mutate:delete proxy/api.TestExpectedHashIsNeverInherited
	delete(m.Properties, ExpectedHashProperty)
	return nil
}

// AwaitsFile reports whether an expected hash that is set now will still be compared. The import compares staged data.
func (m Image) AwaitsFile() bool { return m.Status == Queued || m.Status == Uploading }

// HasData reports whether the image has its final data.
func (m Image) HasData() bool { return m.Status == Active || m.Status == Deactivated }
