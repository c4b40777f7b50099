package storage

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

func openWithFolder(t *testing.T, db *sqlstore.DB, node string, keys config.Store) *Admin {
	keys["type"] = "file"
	s := announceSite(t, db, node, map[string]config.Store{"new": keys})
	a, err := s.openForCommand(s.Log)
	testkit.Must(t, err)
	return a
}

// addOldImage records an image as a Glance does. For a folder, it also writes the file.
func addOldImage(t *testing.T, db *sqlstore.DB, store, place string) image.Image {
	m := image.Image{ID: testkit.ID(t), Status: image.Active, Visibility: image.Private, Size: new(int64(4))}
	if filepath.IsAbs(place) {
		testkit.Must(t, os.WriteFile(filepath.Join(place, m.ID), []byte("data"), 0o600))
		place = "file://" + place
	}
	m.Locations = []image.Location{image.LocationIn(store, secret.Text(place+"/"+m.ID))}
	m, err := db.Images.Create(t.Context(), m)
	testkit.Must(t, err)
	return m
}

func expectAfterReaper(t *testing.T, a *Admin, m image.Image, stays bool) {
	t.Helper()
	_, err := a.Reap(t.Context())
	testkit.Must(t, err)
	if _, err := os.Stat(strings.TrimPrefix(m.Locations[0].URL.Reveal(), "file://")); (err == nil) != stays {
		t.Errorf("the file should stay: %t; %v", stays, err)
	}
}

func TestFileOfGlanceGoesOnTheNodeThatHasIt(t *testing.T) {
	db, folder := openSitesDatabase(t), t.TempDir()
	m := addOldImage(t, db, "new", folder)
	other := openWithFolder(t, db, "n2", config.Store{"path": t.TempDir()})
	testkit.Must(t, other.Deleter.Delete(t.Context(), m))
	expectAfterReaper(t, other, m, true)
	expectAfterReaper(t, openWithFolder(t, db, "n1", config.Store{"path": folder}), m, false)
}

func TestDeletionWaitsForNodeWithItsStoreID(t *testing.T) {
	db, folder := openSitesDatabase(t), t.TempDir()
	m := addOldImage(t, db, "old", folder)
	testkit.Must(t, db.Deletions.AdoptObject(t.Context(), m.ID, "old", "n2", m.Locations[0].URL))
	row := registry.NodeRow{ID: "n2", Stores: []string{"old"}, Epoch: 1, TTL: time.Hour}
	testkit.Must(t, db.Nodes.SaveHeartbeat(t.Context(), row))
	a := openWithFolder(t, db, "n1", config.Store{"path": folder, "shared": true})
	testkit.Must(t, a.Deleter.Delete(t.Context(), m))
	expectAfterReaper(t, a, m, true)
	readOnly := config.Store{"path": folder, "shared": true, "read_only": true}
	expectAfterReaper(t, openWithFolder(t, db, "n2", readOnly), m, true)
	expectAfterReaper(t, openWithFolder(t, db, "n3", config.Store{"path": folder}), m, true) // the file is that of n2
	expectAfterReaper(t, a, m, false)
}

func TestSurveyNamesOldPlacesAndCreatesNoFolder(t *testing.T) {
	db, c := openSitesDatabase(t), config.Default()
	current, former, linked, absent := t.TempDir(), t.TempDir(), t.TempDir(), t.TempDir()+"/absent"
	addOldImage(t, db, "main", former)
	id := addOldImage(t, db, "main", current).ID
	testkit.Must(t, errors.Join(os.Rename(current+"/"+id, linked+"/"+id), os.Symlink(linked+"/"+id, current+"/"+id)))
	for range 30 {
		addOldImage(t, db, "renamed", current)
	}
	c.Stores = map[string]config.Store{
		"main": {"type": "file", "path": current}, "spare": {"type": "file", "path": absent},
	}
	got, err := SurveyAlone(t.Context(), c, db)
	line := fmt.Sprintf("former_paths: [%q, %q]", former, linked)
	if err != nil || got.Locations != 32 || len(got.Closed) != 2 || !strings.HasSuffix(got.Closed[0].Remedy, line) {
		t.Fatalf("%+v, %v", got, err)
	}
	c.Stores["main"]["former_paths"] = []any{former}
	if got, _ = SurveyAlone(t.Context(), c, db); len(got.Closed) != 1 || !strings.HasSuffix(got.Closed[0].Remedy, line) {
		t.Fatalf("the line must keep its entry: %+v", got)
	}
	c.Stores["main"]["former_paths"] = []any{former, linked, absent}
	if got, err = SurveyAlone(t.Context(), c, db); err != nil || len(got.Closed) > 0 {
		t.Errorf("%+v, %v", got, err)
	}
	if _, err := os.Stat(absent); err == nil {
		t.Error("the survey has created a folder")
	}
}

func TestSurveyOnlyCountsLocationsOfUsers(t *testing.T) {
	db, c := openSitesDatabase(t), config.Default()
	c.DefaultStore, c.Stores = "s3", map[string]config.Store{
		"s3": zonedBucket("", 0), "web": {"type": "http"},
		"swift": {"type": "swift", "auth_url": "http://127.0.0.1:1/v3", "user": "service:glance", "key": "k"},
	}
	for _, place := range []string{
		"s3://user:key@127.0.0.1:1/mine", "swift+http://a%3Ab:key@127.0.0.1:1/v3/mine", "http://127.0.0.1:1",
		"s3://127.0.0.1:1/first", "s3://sesame:expired@127.0.0.1:1/second", "swift+config://ref1/third",
	} {
		addOldImage(t, db, "", place)
	}
	got, err := SurveyAlone(t.Context(), c, db)
	var missing []string
	for _, p := range got.Closed {
		missing = append(missing, p.Missing)
	}
	if err != nil || got.OfUsers != 3 || !slices.Equal(missing, []string{"first", "second", "third"}) {
		t.Errorf("%+v, %q, %v", got, missing, err)
	}
}

func TestCommandNamesDeletionInUnnamedPlace(t *testing.T) {
	db := openSitesDatabase(t)
	a := openWithFolder(t, db, "n1", config.Store{"path": t.TempDir(), "shared": true})
	m := addOldImage(t, db, "new", t.TempDir())
	testkit.Must(t, a.Deleter.Delete(t.Context(), m))
	if _, err := a.Reap(t.Context()); err == nil || !strings.Contains(err.Error(), m.ID) {
		t.Error(err)
	}
}
