package image

import (
	"slices"
	"strings"
)

// Ansible's image module sets properties only after the upload, but tags before it. So users can write StoreAsProperty and
// ExpectedHashProperty also as a tag NAME=VALUE. Such a tag stays on the image, because the module would add it again.

// tagValue returns the value in a tag of the form name=VALUE.
func tagValue(tag, name string) (value string, ok bool) {
	key, value, ok := strings.Cut(tag, "=")
	return strings.TrimSpace(value), ok && strings.EqualFold(strings.TrimSpace(key), name)
}

// IsHashTag reports whether a tag has the form of an expected hash. Its value may be invalid.
func IsHashTag(tag string) bool {
	_, ok := tagValue(tag, ExpectedHashProperty)
	return ok
}

// keepsOriginal reports whether the user has forbidden a conversion, with the property or with the tag.
func (m Image) keepsOriginal() bool {
	return strings.EqualFold(m.Properties[StoreAsProperty], "original") || slices.ContainsFunc(m.Tags, func(tag string) bool {
		value, ok := tagValue(tag, StoreAsProperty)
		return ok && strings.EqualFold(value, "original")
	})
}

// ApplyHashTags makes ExpectedHashProperty follow the tags that a change has added or removed. Only the property causes a
// comparison, so nodes that don't know the tag compare too. After the file has begun to arrive, a tag is only a tag: the
// data may be an unpacked or converted disk.
func (m *Image) ApplyHashTags(before Image) error {
	//mutate:false proxy/api.TestLateHashTagChangesNothing
	if !m.AwaitsFile() {
		return nil
	}
	if h := m.validExpectedHash(); h != "" && before.hasHashTag(h) && !m.hasHashTag(h) {
		delete(m.Properties, ExpectedHashProperty)
	}
	for _, tag := range m.Tags {
		if !IsHashTag(tag) || slices.Contains(before.Tags, tag) {
			continue
		}
		h := hashInTag(tag)
		//mutate:false proxy/api.TestHashTagMustBeValid
		if h == "" {
			return errInvalidHash
		}
		if other := m.validExpectedHash(); other != "" && other != h {
			return Errorf(Invalid, "A tag has the hash %s, but the image expects %s. Name only one hash.", h, other)
		}
		//mutate:delete proxy/api.TestHashTagIsComparedAndStays
		m.setOrRemove(ExpectedHashProperty, string(h))
	}
	return nil
}

// hashInTag returns "" for other tags, and for an invalid hash.
func hashInTag(tag string) FileHash {
	value, isHashTag := tagValue(tag, ExpectedHashProperty)
	if h, ok := ParseFileHash(value); ok && isHashTag {
		return h
	}
	return ""
}

func (m Image) hasHashTag(h FileHash) bool {
	return slices.ContainsFunc(m.Tags, func(tag string) bool { return hashInTag(tag) == h })
}

func (m Image) validExpectedHash() FileHash {
	h, _ := ParseFileHash(m.Properties[ExpectedHashProperty])
	return h
}
