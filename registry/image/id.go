package image

import (
	"crypto/sha1"
	"uuid"
)

// IsUUID reports whether a text is a UUID, in any of its forms.
func IsUUID(text string) bool {
	_, err := uuid.Parse(text)
	return err == nil
}

// NameBasedID returns the UUID of version 5 for a name in the namespace of OIDs (RFC 9562).
// The result must never change: other clouds store such ids, and glimpse replicate finds its copies by them.
func NameBasedID(name string) string {
	space := uuid.MustParse("6ba7b812-9dad-11d1-80b4-00c04fd430c8")
	sum := sha1.Sum(append(space[:], name...))
	id := uuid.UUID(sum[:16])
	id[6] = id[6]&0x0f | 5<<4 // the version
	id[8] = id[8]&0x3f | 0x80 // the variant
	return id.String()
}

// IsID reports whether a text is a UUID in the form of an id: with its dashes, and with nothing around it.
func IsID(text string) bool {
	_, err := uuid.Parse(text)
	return err == nil && len(text) == len("00000000-0000-0000-0000-000000000000")
}

// IDPattern is IsID for the schemas of the API, in the spelling of Glance.
const IDPattern = `^([0-9a-fA-F]){8}-([0-9a-fA-F]){4}-([0-9a-fA-F]){4}-([0-9a-fA-F]){4}-([0-9a-fA-F]){12}$`
