package storage

import (
	"os"
	"path/filepath"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// lostSite is a centre with a folder. Only the locations of images know the store east.
type lostSite struct {
	*Admin
	t   *testing.T
	dir string
}

func newLostSite(t *testing.T) lostSite {
	dir := t.TempDir()
	s := announceSite(t, openSitesDatabase(t), "centre", map[string]config.Store{"centre": {"type": "file", "path": dir, "shared": true}})
	a, err := s.openForCommand(s.Log)
	testkit.Must(t, err)
	return lostSite{a, t, dir}
}

func (s lostSite) addImage(stores ...string) image.Image {
	m := image.Image{ID: uuid.New().String(), Status: image.Active, Visibility: image.Private, Size: new(int64(4))}
	for _, store := range stores {
		file := "/" + store + "/" + m.ID
		if store == "centre" {
			file = filepath.Join(s.dir, m.ID)
			testkit.Must(s.t, os.WriteFile(file, []byte("data"), 0o600))
		}
		m.Locations = append(m.Locations, image.LocationIn(store, secret.Text("file://"+file)))
		testkit.Must(s.t, s.DB.Deletions.AdoptObject(s.t.Context(), m.ID, store, store, secret.Text("file://"+file)))
	}
	m, err := s.DB.Images.Create(s.t.Context(), m)
	testkit.Must(s.t, err)
	return m
}

func (s lostSite) setStatus(m image.Image, status image.Status) {
	_, err := s.DB.Images.Update(s.t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(status) })
	testkit.Must(s.t, err)
}

func (s lostSite) expectLocations(m image.Image, want int) {
	s.t.Helper()
	if now, err := s.loadWithData(s.t.Context(), m.ID); err != nil || len(now.Locations) != want {
		s.t.Errorf("the image has %d locations, want %d: %v", len(now.Locations), want, err)
	}
}

func (s lostSite) expectReaperWork(store string, want int) {
	s.t.Helper()
	if all, err := s.DB.Deletions.UploadsToClean(s.t.Context(), 100, registry.StoreAccess{Stores: []string{store}}); err != nil || len(all) != want {
		s.t.Errorf("the reaper of %s gets %d uploads, want %d: %v", store, len(all), want, err)
	}
}

func TestAbandonedStoreLeavesNoWorkForReapers(t *testing.T) {
	t.Parallel() // the command waits for the leases of records
	s := newLostSite(t)
	active, pending, deleted := s.addImage("east", "centre"), s.addImage("centre", "east"), s.addImage("east")
	s.setStatus(pending, image.PendingDelete)
	s.setStatus(deleted, image.Deleted)
	testkit.Must(t, s.AbandonStore(t.Context(), "east", true, func(LostCopy) {}))
	s.expectLocations(active, 2)
	s.expectReaperWork("east", 1)

	testkit.Must(t, s.AbandonStore(t.Context(), "east", false, func(l LostCopy) { testkit.Must(t, l.Err) }))
	s.expectLocations(active, 1)
	s.expectLocations(pending, 1)
	s.setStatus(active, image.Deleted)
	_, err := s.DB.Deletions.FinishDelete(t.Context(), pending.ID, 0)
	testkit.Must(t, err)
	s.expectReaperWork("east", 0)
	s.expectReaperWork("centre", 2)
}

func TestLastCopyIsNeverAbandoned(t *testing.T) {
	t.Parallel() // the command waits for the leases of records
	s := newLostSite(t)
	only, missing := s.addImage("east"), s.addImage("east", "centre")
	unconfirmed, importing := s.addImage("east", "west"), s.addImage("east", "centre")
	testkit.Must(t, os.Remove(filepath.Join(s.dir, missing.ID)))
	task := registry.Task{ID: uuid.New().String(), Type: registry.TaskImageImport, Status: registry.TaskPending, ImageID: importing.ID}
	_, _, err := s.DB.ImportTasks.StartTask(t.Context(), registry.TaskRun{Task: task}, true, func(m *image.Image, _ registry.StagedUpload) error {
		m.Properties = map[string]string{"os_glance_import_task": task.ID}
		return nil
	})
	testkit.Must(t, err)

	fails := map[string]bool{}
	testkit.Must(t, s.AbandonStore(t.Context(), "east", false, func(l LostCopy) { fails[l.Image.ID] = l.Err != nil }))
	for i, m := range []image.Image{only, missing, unconfirmed, importing} {
		s.expectLocations(m, len(m.Locations))
		if failed, named := fails[m.ID]; !named || failed != (m.ID == unconfirmed.ID || m.ID == importing.ID) {
			t.Errorf("image %d: named %t, failed %t", i, named, failed)
		}
	}
	if err := s.DB.Deletions.AbandonLocations(t.Context(), only.ID, "east", only.Locations, -1); image.KindOf(err) != image.Conflict {
		t.Errorf("the other copy has gone meanwhile: %v", err)
	}
}

func TestStoreInUseIsNotAbandoned(t *testing.T) {
	s := newLostSite(t)
	testkit.Must(t, s.DB.Nodes.SaveHeartbeat(t.Context(), registry.NodeRow{ID: "east", Stores: []string{"east"}, Epoch: 1, TTL: time.Hour}))
	for _, store := range []string{"centre", "east", ""} {
		if s.AbandonStore(t.Context(), store, true, nil) == nil {
			t.Errorf("the store %q was not refused", store)
		}
	}
}
