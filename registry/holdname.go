package registry

import (
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"

	"glimpse/registry/image"
)

// ErrForeignHold means that other users have placed the holds of a host.
var ErrForeignHold = image.Errorf(image.Forbidden, "Only the user who placed this hold, or an admin, can end it. It expires if the host does not renew it.")

var userHold = regexp.MustCompile(`^(?s)(.*) ([0-9a-f]{16})$`)

// maxHoldHost is the length from which the name of a hold has a hash of the host, so that there is space for the user.
const maxHoldHost = 200

// HoldName returns the name of a user's hold for a host. Otherwise a user could renew the hold of another one, and
// then end it. Only an admin can end holds of earlier versions, which have no user.
func HoldName(host, user string) string {
	sum := sha256.Sum256([]byte(user))
	return shortHost(host) + " " + hex.EncodeToString(sum[:8])
}

// SplitHoldName returns the host, and a text for the user. It is "" for a hold of an earlier version.
func SplitHoldName(name string) (host, user string) {
	if m := userHold.FindStringSubmatch(name); m != nil {
		return m[1], m[2]
	}
	return shortHost(name), ""
}

func shortHost(host string) string {
	if len(host) <= maxHoldHost {
		return host
	}
	sum := sha256.Sum256([]byte(host))
	return hex.EncodeToString(sum[:])
}

// IsHolder reports whether one of the holds is from a user, or from an earlier version.
func IsHolder(user string, all []string) bool {
	_, want := SplitHoldName(HoldName("", user))
	return slices.ContainsFunc(all, func(name string) bool {
		_, from := SplitHoldName(name)
		return from == "" || from == want
	})
}

// EndedHolds returns the holds that a request with this name ends. A name without a user ends the holds of all users on its
// host. The error is ErrForeignHold if the host has only holds of other users.
func EndedHolds(name string, all []string) (ended []string, err error) {
	host, user := SplitHoldName(name)
	for _, other := range all {
		otherHost, otherUser := SplitHoldName(other)
		switch {
		case otherHost != host:
		//mutate:replace proxy/api.TestUsersEndOnlyTheirHolds user == otherUser => user == otherUser || true
		case user == "", user == otherUser:
			ended = append(ended, other)
		default:
			err = ErrForeignHold
		}
	}
	if len(ended) > 0 {
		err = nil
	}
	return ended, err
}
