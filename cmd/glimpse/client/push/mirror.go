package push

import (
	"context"
	"regexp"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
)

// busyStatus matches the HTTP statuses after which a later request can succeed.
const busyStatus = `(5\d\d|408|429)\b`

var (
	// busyMirror matches the error of the package fetch for such a status.
	busyMirror = regexp.MustCompile(`The server (or the proxy )?answered ` + busyStatus)
	// absentMirror matches the other errors of that package with the kind Unavailable.
	absentMirror = regexp.MustCompile(`^the import failed: The (server (can't be reached|has stopped|is too slow)|` +
		`server was not reached: .*\(` + busyStatus + `|proxy |certificate |connection .*broke|download takes)`)
)

// markMirrorFault gives the code Unreachable to an import that has failed because the server of the URL was not
// available. A download by this machine has the same code. A Glance names no reason, so this machine asks that server.
func (r *Request) markMirrorFault(ctx context.Context, err error) error {
	if imageapi.CodeOf(err) != imageapi.Failed {
		return err
	}
	if busyMirror.MatchString(err.Error()) || absentMirror.MatchString(err.Error()) {
		return imageapi.Errorf(imageapi.Unreachable, "%s", err)
	}
	if strings.Contains(err.Error(), "Internal Error") {
		// Only an answer counts: perhaps only the service reaches the URL.
		if _, here := r.readHeadOfURL(ctx); here != nil && busyMirror.MatchString(here.Error()) {
			return imageapi.Errorf(imageapi.Unreachable, "%s; a request from this machine fails too: %s", err, here)
		}
	}
	return err
}
