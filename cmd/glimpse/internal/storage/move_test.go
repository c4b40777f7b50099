package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/image"
)

// openForMove returns an image without a hash, which a Glance has recorded in the stores "old" and "new".
func openForMove(t *testing.T, oldFolder, newFolder string) (*Admin, image.Image) {
	db := openSitesDatabase(t)
	s := announceSite(t, db, "n1", map[string]config.Store{
		"old": {"type": "file", "path": oldFolder, "shared": true},
		"new": {"type": "file", "path": newFolder, "shared": true},
	})
	a, err := s.openForCommand(s.Log)
	testkit.Must(t, err)
	m, err := db.Update(t.Context(), addOldImage(t, db, "old", oldFolder).ID, func(m *image.Image) error {
		m.Locations = append(m.Locations, image.LocationIn("new", image.Secret("file://"+newFolder+"/"+m.ID)))
		return nil
	})
	testkit.Must(t, err)
	return a, m
}

func TestMoveComparesCopiesWithoutHash(t *testing.T) {
	for content, isCorrect := range map[string]bool{"data": true, "date": false} {
		oldFolder, newFolder := t.TempDir(), t.TempDir()
		a, m := openForMove(t, oldFolder, newFolder)
		testkit.Must(t, os.WriteFile(filepath.Join(newFolder, m.ID), []byte(content), 0o600))
		began := time.Now()
		move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
		if (err == nil) != isCorrect || move.Due.Sub(began) < a.owner.Config.Registry.MaxStaleness {
			t.Errorf("%s: %+v, %v", content, move, err)
		}
		waits, err := a.FinishMove(t.Context(), move)
		if waits || (err == nil) != isCorrect {
			t.Errorf("%s: waits: %t, %v", content, waits, err)
		}
		if _, err := os.Stat(filepath.Join(oldFolder, m.ID)); errors.Is(err, os.ErrNotExist) != isCorrect {
			t.Errorf("%s: the old file: %v", content, err)
		}
	}
}

func TestMoveRefusesTheSameFileUnderAnotherName(t *testing.T) {
	folder, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	testkit.Must(t, os.Symlink(folder, link))
	a, m := openForMove(t, folder, link)
	move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
	testkit.Must(t, err)
	if _, err := a.FinishMove(t.Context(), move); !errors.Is(err, errNoOwnCopy) {
		t.Errorf("got %v", err)
	}
	expectAfterReaper(t, a, m, true)
}
