package rbd

import (
	"errors"
	"net/url"
	"strings"

	"glimpse/backends"
)

const scheme = "rbd://"

// imageRef is a parsed location: rbd://fsid/pool/image/snapshot, or the old format
// rbd://image. The old format means an image without a snapshot in the store's own pool.
type imageRef struct{ fsid, pool, image, snapshot string }

var errLocator = errors.New("rbd: the location does not belong to this store")

// parseLocator parses both formats as Glance does. The old format has no escape sequences.
func parseLocator(at backends.Locator) (imageRef, error) {
	rest, ok := strings.CutPrefix(at.Reveal(), scheme)
	parts := strings.Split(rest, "/")
	if !ok || len(parts) != 1 && len(parts) != 4 {
		return imageRef{}, errLocator
	}
	for i, p := range parts {
		if p == "" || strings.Contains(p, "\x00") {
			return imageRef{}, errLocator
		}
		if len(parts) == 1 {
			continue
		}
		text, err := url.PathUnescape(p)
		if err != nil || strings.Contains(text, "\x00") {
			return imageRef{}, errLocator
		}
		parts[i] = text
	}
	if len(parts) == 1 {
		return imageRef{image: parts[0]}, nil
	}
	return imageRef{parts[0], parts[1], parts[2], parts[3]}, nil
}

// Owns returns a function that recognizes the locations in a pool. Another cluster can have a pool with the same name.
// Without an fsid, the function does not distinguish them. It needs no librbd, so nodes without Ceph can use it.
func Owns(fsid, pool string) func(backends.Locator) bool {
	return func(at backends.Locator) bool {
		p, err := parseLocator(at)
		return err == nil && p.pool == pool && (fsid == "" || p.fsid == fsid)
	}
}
