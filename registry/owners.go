package registry

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"glimpse/registry/base/advice"
	"glimpse/registry/image"
)

// AttendInterval is the time between two checks of a node whether it may delete stored data.
const AttendInterval = 3 * time.Second

// ErrPaused is in every reason why a node deletes no stored data. The database records the deletions for later.
var ErrPaused = image.Errorf(image.Unavailable, "No stored data is deleted")

// PauseError is a reason of ErrPaused.
type PauseError struct{ advice.Advice }

func (e *PauseError) Error() string { return e.String() }
func (*PauseError) Unwrap() error   { return ErrPaused }

func paused(remedy string) error {
	return &PauseError{advice.Advice{Cause: ErrPaused.Error(), Remedy: remedy}}
}

// The reasons of ErrPaused.
var (
	// ErrCopiedDatabase names the command last, after its condition: on a copy, the command lets the node delete the
	// original's data.
	ErrCopiedDatabase = paused("the database is not claimed for these nodes, and may be a copy. " +
		`On a copy, set registry.url to the original, or set trial: true; ` +
		`see "Copies of the database" in docs/deletion.md. ` +
		"Only if no Glance and no node uses the same stores with another database, run: glimpse db claim")
	// ErrUnconfirmed is ErrCopiedDatabase during the first seconds of a node, while it waits for the others.
	ErrUnconfirmed = fmt.Errorf("%w", ErrCopiedDatabase)
	// ErrOtherDatabase replaces ErrCopiedDatabase on a node that knows that it is the one with the copy.
	ErrOtherDatabase = paused("other nodes of the cluster use another database. Set the same registry.url on all nodes")
	ErrHalfLoaded    = paused("the table glimpse_holds or image_locations lacks its rows, as while a dump is loaded. " +
		"If the holds are lost for good, run: glimpse db claim")
	ErrTrial error = &PauseError{advice.Advice{
		Cause: ErrPaused.Error() + " or replaced", Remedy: "this node is a trial (trial: true in its configuration)",
	}}
)

// MayEndUploads reports whether a node with this result of CheckMember ends expired uploads, so that users can repeat
// them. That changes only records, and needs complete tables.
func MayEndUploads(refusal error) bool {
	return refusal == nil || errors.Is(refusal, ErrPaused) && !errors.Is(refusal, ErrHalfLoaded)
}

// LogLevel returns the level for the reason why a deletion has to be repeated.
func LogLevel(err error) slog.Level {
	if errors.Is(err, ErrUnconfirmed) || errors.Is(err, ErrTrial) {
		return slog.LevelDebug
	}
	return slog.LevelWarn
}
