package storage

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/base/secret"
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
	m, err := db.Images.Update(t.Context(), addOldImage(t, db, "old", oldFolder).ID, func(m *image.Image) error {
		m.Locations = append(m.Locations, image.LocationIn("new", secret.Text("file://"+newFolder+"/"+m.ID)))
		return nil
	})
	testkit.Must(t, err)
	testkit.Must(t, db.Nodes.RemoveNode(t.Context(), "n1", 1))
	return a, m
}

// addReader starts a node that has the store "new".
func addReader(t *testing.T, a *Admin) {
	addNode(t, a, registry.NodeRow{ID: "reader"}, map[string]config.Store{"new": a.owner.Config.Stores["new"]})
}

// finish takes the last two steps of a move.
func finish(t *testing.T, a *Admin, move Move) (waits bool, err error) {
	moves := []Move{move}
	if _, err := a.ConfirmMoves(t.Context(), "new", moves); err != nil {
		return false, err
	}
	return a.FinishMove(t.Context(), moves[0])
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
		addReader(t, a)
		waits, err := finish(t, a, move)
		if waits || (err == nil) != isCorrect {
			t.Errorf("%s: waits: %t, %v", content, waits, err)
		}
		if _, err := os.Stat(filepath.Join(oldFolder, m.ID)); errors.Is(err, os.ErrNotExist) != isCorrect {
			t.Errorf("%s: the old file: %v", content, err)
		}
	}
}

// Nobody has compared the replacement with the old copy.
func TestMoveKeepsOldCopyIfNewOneWasReplaced(t *testing.T) {
	oldFolder, newFolder := t.TempDir(), t.TempDir()
	a, m := openForMove(t, oldFolder, newFolder)
	testkit.Must(t, os.WriteFile(filepath.Join(newFolder, m.ID), []byte("data"), 0o600))
	move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
	testkit.Must(t, err)
	addReader(t, a)
	moves := []Move{move}
	_, err = a.ConfirmMoves(t.Context(), "new", moves)
	testkit.Must(t, err)

	other := filepath.Join(newFolder, m.ID+"-other")
	testkit.Must(t, os.WriteFile(other, []byte("date"), 0o600))
	_, err = a.DB.Images.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.Locations[1] = image.LocationIn("new", secret.Text("file://"+other))
		return nil
	})
	testkit.Must(t, err)
	if _, err := a.FinishMove(t.Context(), moves[0]); err == nil || !strings.Contains(err.Error(), "replaced") {
		t.Errorf("got %v", err)
	}
	expectAfterReaper(t, a, m, true)
}

func TestMoveRefusesTheSameFileUnderAnotherName(t *testing.T) {
	folder, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	testkit.Must(t, os.Symlink(folder, link))
	a, m := openForMove(t, folder, link)
	move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
	testkit.Must(t, err)
	addReader(t, a)
	if _, err := finish(t, a, move); !errors.Is(err, errNoOwnCopy) {
		t.Errorf("got %v", err)
	}
	expectAfterReaper(t, a, m, true)
}

func TestMoveReportsReplacedDataInOldStore(t *testing.T) {
	oldFolder, newFolder := t.TempDir(), t.TempDir()
	a, m := openForMove(t, oldFolder, newFolder)
	testkit.Must(t, os.WriteFile(filepath.Join(newFolder, m.ID), []byte("data"), 0o600))
	replaced := secret.Text("file://" + oldFolder + "/" + m.ID + "-0123456789abcdef0123456789abcdef")
	_, err := a.DB.Deletions.ReleaseObject(t.Context(), m.ID, "old", "", replaced)
	testkit.Must(t, err)
	move, err := a.BeginMove(t.Context(), m.ID, "old", "new", nil)
	testkit.Must(t, err)
	addReader(t, a)
	if waits, err := finish(t, a, move); !waits || err != nil {
		t.Errorf("waits: %t, %v", waits, err)
	}
}

// serveTwoProtocols returns the host of a server for S3 and Swift. objects has the keys, and each object holds "data".
func serveTwoProtocols(t *testing.T, objects *sync.Map) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key := path.Base(r.URL.Path)
		_, exists := objects.Load(key)
		switch {
		case key == "v1.0":
			w.Header().Set("X-Auth-Token", "token")
			w.Header().Set("X-Storage-Url", "http://"+r.Host+"/v1/account")
		case key == "images":
		case r.Method == http.MethodPut:
			objects.Store(key, true)
		case !exists:
			w.WriteHeader(http.StatusNotFound)
		case r.Method == http.MethodDelete:
			objects.Delete(key)
			w.WriteHeader(http.StatusNoContent)
		default:
			w.Header().Set("ETag", `"1"`)
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader("data"))
		}
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestMoveRefusesOneBucketWithTwoProtocols(t *testing.T) {
	var objects sync.Map
	db, host := openSitesDatabase(t), serveTwoProtocols(t, &objects)
	s := announceSite(t, db, "n1", map[string]config.Store{
		"old": {
			"type": "swift", "auth_url": "http://" + host + "/auth/v1.0", "auth_version": 1,
			"user": "a:b", "key": "c", "container": "images",
		},
		"new": {"type": "s3", "endpoint": "http://" + host, "bucket": "images", "access_key": "a", "secret_key": "b"},
	})
	a, err := s.openForCommand(s.Log)
	testkit.Must(t, err)
	id := addOldImage(t, db, "old", "swift+config://ref1/images").ID
	objects.Store(id, true)
	_, err = db.Images.Update(t.Context(), id, func(m *image.Image) error {
		m.Locations = append(m.Locations, image.LocationIn("new", secret.Text("s3://"+host+"/images/"+id)))
		return nil
	})
	testkit.Must(t, err)
	testkit.Must(t, db.Nodes.RemoveNode(t.Context(), "n1", 1))
	move, err := a.BeginMove(t.Context(), id, "old", "new", nil)
	testkit.Must(t, err)
	addReader(t, a)
	_, err = finish(t, a, move)
	if _, stays := objects.Load(id); !stays || !errors.Is(err, errNoOwnCopy) {
		t.Errorf("the object stays: %t, %v", stays, err)
	}
}
