package origin

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"glimpse/cachestore/blake3"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/image"
)

// contentKey returns the cache key of hashed data. If images don't share cache space, or only within a project, it
// also has the image or the project. The manifest is the same for all these keys.
func (s *Resolver) contentKey(m image.Image, l image.Location, c registry.VerifiedContent, validator string) chunk.Key {
	owner := ""
	switch s.cfg.Share {
	case "project":
		owner = "project-"
		if m.Owner != nil {
			owner += *m.Owner
		}
	case "off":
		owner = string(s.privateKey(m, l, c.Size, validator))
	}
	if owner == "" {
		return chunk.Key(c.Key)
	}
	return chunk.Key(c.Key + ":" + owner)
}

// manifestKey returns the registry's key of a manifest, or "" for a private key: only hashed data has one.
func manifestKey(k chunk.Key) string {
	if !k.IsContent() {
		return ""
	}
	parts := strings.SplitN(string(k), ":", 5)
	return strings.Join(parts[:min(len(parts), 4)], ":")
}

func (s *Resolver) privateKey(m image.Image, l image.Location, size int64, validator string) chunk.Key {
	return chunk.PrivateKey(s.cfg.Secret, m.ID, l.ID, withoutUserinfo(l.URL.Reveal()), size, validator)
}

// withoutUserinfo removes the login from a URL. It replaces a text that is no URL by its digest.
func withoutUserinfo(raw string) string {
	u, err := url.Parse(raw)
	if err != nil {
		sum := sha256.Sum256([]byte(raw))
		return hex.EncodeToString(sum[:])
	}
	u.User = nil
	return u.String()
}

// objectRef returns the reference to a location that other nodes understand. It contains no secret.
func objectRef(imageID string, locationID int64) string {
	return imageID + "/" + strconv.FormatInt(locationID, 10)
}

// ImageID returns the id of the image to which an object refers, or "".
func ImageID(o chunk.Object) string {
	id, _, _ := parseRef(o.Ref) // "" after an error
	return id
}

// LocationID returns the id of the location to which an object refers, or 0.
func LocationID(o chunk.Object) int64 {
	_, id, _ := parseRef(o.Ref) // 0 after an error
	return id
}

func parseRef(ref string) (imageID string, locationID int64, err error) {
	imageID, number, ok := strings.Cut(ref, "/")
	if locationID, err = strconv.ParseInt(number, 10, 64); !ok || err != nil || imageID == "" {
		return "", 0, fmt.Errorf("origin: %q is not a reference to a location", ref)
	}
	return imageID, locationID, nil
}

// manifestAlgorithm is the algorithm in the content keys of uploads that became active before their
// sha256 or sha512 was known. It is BLAKE3 over the digests of all chunks. The key stays the same
// when the other hashes are known, so that all nodes keep their chunks.
const manifestAlgorithm = "blake3-manifest"

// ManifestKey returns the content key of data with a complete manifest.
func ManifestKey(manifest []chunk.Segment, size int64) chunk.Key {
	var h blake3.Hasher
	for _, s := range manifest {
		_, _ = h.Write(s) // never fails
	}
	sum := h.Sum256()
	return chunk.ContentKey(manifestAlgorithm, hex.EncodeToString(sum[:]), size, "")
}

// ProvesManifest reports whether a content key comes from ManifestKey.
func ProvesManifest(k chunk.Key) bool {
	algo, _, ok := k.Hash()
	return ok && algo == manifestAlgorithm
}

// HasManifest reports whether a key of ProvesManifest belongs to data with this manifest.
func HasManifest(k chunk.Key, manifest []chunk.Segment, size int64) bool {
	return manifestKey(k) == string(ManifestKey(manifest, size))
}
