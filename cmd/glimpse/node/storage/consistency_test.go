package storage

import (
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/sqlstore/sqltest"
)

// After the answer "no new record", db check advises the operator to delete a damaged image.
func TestFailedReadOfRecordIsNoVerdict(t *testing.T) {
	db, folder := sqltest.New(t, time.Minute), t.TempDir()
	a := openWithFolder(t, db.DB, "n1", config.Store{"path": folder})
	m := addOldImage(t, db.DB, "new", folder)
	l := registry.ImageLocation{ImageID: m.ID, Location: m.Locations[0]}
	_, err := a.hasNewRecord(t.Context(), l)
	testkit.Must(t, err)

	db.Exec("ALTER TABLE image_properties RENAME TO aside") // the hashes of the location stay readable
	if isNew, err := a.hasNewRecord(t.Context(), l); err == nil {
		t.Errorf("without the record, the answer is %t", isNew)
	}
}
