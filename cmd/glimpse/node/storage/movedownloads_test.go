package storage

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
)

// A running download continues at the new location only if both locations have the same hash.
func TestMoveHashesCopiesThatAnotherServiceHasMade(t *testing.T) {
	newFolder := t.TempDir()
	a, m := openForMove(t, t.TempDir(), newFolder)
	testkit.Must(t, os.WriteFile(filepath.Join(newFolder, m.ID), []byte("data"), 0o600))
	_, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
	testkit.Must(t, err)
	for _, l := range m.Locations {
		if _, hashed, err := a.DB.Hashes.VerifiedContent(t.Context(), l.ID); !hashed || err != nil {
			t.Errorf("location %d has no hash: %v", l.ID, err)
		}
	}
}
