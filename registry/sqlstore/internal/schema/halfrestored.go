package schema

import (
	"slices"
	"strings"

	"glimpse/registry/image"
)

// RestoreMarkPrefix begins the revisions that mark a half-restored database. The package backup writes them.
const RestoreMarkPrefix = "glimpse_restore_"

// IsRestoreMark reports whether a revision marks a half-restored database.
func IsRestoreMark(head string) bool { return strings.HasPrefix(head, RestoreMarkPrefix) }

// RefuseHalfRestored returns Conflict if the revisions are those of a half-restored database.
func RefuseHalfRestored(heads []string) error {
	//mutate:false registry/sqlstore/internal/backup.TestInterruptedRestoreIsRefusedAndRepeated
	if slices.ContainsFunc(heads, IsRestoreMark) {
		return image.Errorf(image.Conflict, "the database is half restored: wait until glimpse db restore ends, or run that command again")
	}
	return nil
}
