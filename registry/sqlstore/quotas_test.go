package sqlstore

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var quotaTests = testGroup{
	"concurrent reservations stay within the quota": func(t *testing.T, r testRegistry) {
		project := uuid.New().String()
		var ups []registry.Upload
		for range 8 {
			ups = append(ups, beginProjectUpload(t, r, project))
		}
		var wg sync.WaitGroup
		var sum atomic.Int64
		for _, up := range ups {
			wg.Go(func() {
				held := int64(0)
				for range 4 {
					granted, _, _, err := r.ReserveStorage(t.Context(), registry.Reservation{Token: up.Token, Project: project, Held: held, Min: 10, Max: 10, Quota: 105})
					if err != nil {
						t.Error(err)
					}
					held += granted
				}
				sum.Add(held)
			})
		}
		wg.Wait()
		if sum.Load() != 100 {
			t.Errorf("%d bytes were granted, want 100", sum.Load())
		}
	},
	"a repeated reservation counts once": func(t *testing.T, r testRegistry) {
		project := uuid.New().String()
		q := registry.Reservation{Token: beginProjectUpload(t, r, project).Token, Project: project, Min: 60, Max: 60, Quota: 100}
		for range 2 { // the answer to the first call was lost
			if _, free, ok := reserve(t, r, q); !ok || free != 100 {
				t.Errorf("%v with %d bytes free, want 100", ok, free)
			}
		}
		q.Token = beginProjectUpload(t, r, project).Token
		if _, free, ok := reserve(t, r, q); ok || free != 40 {
			t.Errorf("another upload: %v with %d bytes free, want 40", ok, free)
		}
	},
	"the end of an upload replaces its reservation": func(t *testing.T, r testRegistry) {
		project := uuid.New().String()
		free := func() int64 {
			t.Helper()
			_, free, _ := reserve(t, r, registry.Reservation{Token: "none", Project: project, Min: 1000, Max: 1000, Quota: 100})
			return free
		}
		up, failed := beginProjectUpload(t, r, project), beginProjectUpload(t, r, project)
		reserve(t, r, registry.Reservation{Token: up.Token, Project: project, Min: 60, Max: 60, Quota: 100})
		if granted, _, ok := reserve(t, r, registry.Reservation{Token: failed.Token, Project: project, Min: 1, Max: 60, Quota: 100}); granted != 40 || !ok {
			t.Errorf("granted %d, %v; want the free 40", granted, ok)
		}
		testkit.Must(t, r.AbortUpload(t.Context(), failed.Token, true))
		if free() != 40 {
			t.Errorf("after a failed upload %d bytes are free, want 40", free())
		}
		m := activate(t, r, up, 50)
		if free() != 50 {
			t.Errorf("after an upload of 50 bytes %d are free, want 50", free())
		}
		updateImage(t, r, m.ID, func(m *image.Image) { m.Status = image.PendingDelete })
		if free() != 100 {
			t.Errorf("after the deletion %d bytes are free, want 100", free())
		}
	},
	"usage counts images as in Glance": func(t *testing.T, r testRegistry) {
		project := uuid.New().String()
		m := activate(t, r, beginProjectUpload(t, r, project), 10)
		updateImage(t, r, m.ID, func(m *image.Image) {
			m.Locations = append(m.Locations, image.Location{URL: "file:///second", Status: "active"})
		})
		staged := dbtest.NewQueuedImage()
		staged.Owner, staged.Status, staged.Size = &project, image.Uploading, new(int64(7))
		dbtest.CreateImage(t, r, staged)
		copied := activate(t, r, beginProjectUpload(t, r, project), 5)
		updateImage(t, r, copied.ID, func(m *image.Image) { m.Properties = map[string]string{"os_glance_importing_to_stores": "b"} })
		beginProjectUpload(t, r, project)
		deleteImage(t, r, activate(t, r, beginProjectUpload(t, r, project), 100).ID)
		u, err := r.Usage(t.Context(), project)
		if want := (registry.Usage{Stored: 25, Staged: 12, Images: 4, Uploading: 3}); err != nil || u != want {
			t.Errorf("got %+v %v, want %+v", u, err, want)
		}
		if u, err := r.Usage(t.Context(), uuid.New().String()); err != nil || u != (registry.Usage{}) {
			t.Errorf("a project without images: %+v %v", u, err)
		}
	},
	"an additional location must fit": func(t *testing.T, r testRegistry) {
		m := activate(t, r, beginProjectUpload(t, r, uuid.New().String()), 10)
		add := func(m *image.Image) error {
			m.Locations = append(m.Locations, image.Location{URL: "file:///more", Status: "active"})
			return nil
		}
		_, err := r.UpdateWithinQuota(t.Context(), m.ID, 19, add)
		checkKind(t, err, image.TooLarge)
		if n := len(dbtest.GetImage(t, r, m.ID).Locations); n != 1 {
			t.Errorf("the refused change left %d locations", n)
		}
		if got, err := r.UpdateWithinQuota(t.Context(), m.ID, 20, add); err != nil || len(got.Locations) != 2 {
			t.Errorf("got %d locations, %v", len(got.Locations), err)
		}
		// An image whose owner is over the quota can still be changed.
		_, err = r.UpdateWithinQuota(t.Context(), m.ID, 5, func(m *image.Image) error { m.Name = new("new"); return nil })
		testkit.Must(t, err)
		cause := errors.New("no")
		if _, err := r.UpdateWithinQuota(t.Context(), m.ID, 5, func(*image.Image) error { return cause }); !errors.Is(err, cause) {
			t.Errorf("got error %v", err)
		}
	},
	"a soft limit may be exceeded once": func(t *testing.T, r testRegistry) {
		project := uuid.New().String()
		q := registry.Reservation{Project: project, Max: 60, Quota: 100, MayOvershoot: true}
		for i, want := range []bool{true, true, false} {
			q.Token = beginProjectUpload(t, r, project).Token
			if _, _, ok := reserve(t, r, q); ok != want {
				t.Errorf("reservation %d: got %v, want %v", i, ok, want)
			}
		}
	},
	"reservations of other projects and nobody's stay": func(t *testing.T, r testRegistry) {
		for _, project := range []string{uuid.New().String(), uuid.New().String(), ""} {
			q := registry.Reservation{Token: beginProjectUpload(t, r, project).Token, Project: project, Min: 60, Max: 60, Quota: 100}
			if _, free, ok := reserve(t, r, q); !ok || free != 100 {
				t.Errorf("project %q: got %v with %d bytes free, want 100", project, ok, free)
			}
		}
	},
}

// beginProjectUpload begins an upload of a new image of the project.
func beginProjectUpload(t *testing.T, r registry.Registry, project string) registry.Upload {
	t.Helper()
	m := dbtest.NewQueuedImage()
	m.Owner = &project
	if project == "" {
		m.Owner = nil
	}
	up, err := r.BeginUpload(t.Context(), dbtest.CreateImage(t, r, m).ID, "main", "n1")
	testkit.Must(t, err)
	return up
}

func reserve(t *testing.T, r registry.Registry, q registry.Reservation) (granted, free int64, ok bool) {
	t.Helper()
	granted, free, ok, err := r.ReserveStorage(t.Context(), q)
	testkit.Must(t, err)
	return granted, free, ok
}

func activate(t *testing.T, r registry.Registry, up registry.Upload, size int64) image.Image {
	t.Helper()
	m, err := r.CompleteUpload(t.Context(), up.Token, registry.Activation{Size: size, HashAlgo: "sha512", HashValue: up.Token, URL: secret.Text("file:///" + up.Token), Key: up.Token})
	testkit.Must(t, err)
	return m
}
