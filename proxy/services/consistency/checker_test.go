package consistency

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"

	"github.com/google/go-cmp/cmp"
)

const token = "0123456789abcdef0123456789abcdef"

type harness struct {
	t     *testing.T
	db    *sqlstore.DB
	store *mem.Store
	Checker
}

func newHarness(t *testing.T) *harness {
	t.Helper()
	path := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(path))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + path})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, db.Close()) })
	store := mem.New("m")
	stores, err := origin.NewStores([]origin.Store{{ID: "main", Schemes: []string{"mem"}, Backend: store}}, "main", false)
	testkit.Must(t, err)
	return &harness{t, db, store, Checker{
		Registry: sqltest.JoinParts(db),
		Stores:   stores, NodeID: "n1", IsElsewhere: func(context.Context, image.Location) (bool, error) { return false, nil },
		CountUnusedCached: func(context.Context, time.Duration) (int, error) { return 0, nil },
		CheckName:         func(context.Context, string, string) (NameProblem, error) { return NameProblem{}, nil },
	}}
}

// upload creates an image with an object, and returns its id. The upload is not complete yet.
func (h *harness) upload(suffix string) (id string, at backends.Locator, complete func()) {
	h.t.Helper()
	disk := "raw"
	m, err := h.db.Images.Create(h.t.Context(), image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private, DiskFormat: &disk, ContainerFormat: &disk})
	testkit.Must(h.t, err)
	up, err := h.db.Uploads.BeginUpload(h.t.Context(), m.ID, "main", "n1")
	testkit.Must(h.t, err)
	at = backendtest.PutObject(h.t, h.store, m.ID+suffix, []byte("x"), 1)
	testkit.Must(h.t, h.db.Uploads.SaveLocator(h.t.Context(), up.Token, secret.Text(at.Reveal())))
	return m.ID, at, func() {
		h.t.Helper()
		_, err := h.db.Uploads.CompleteUpload(h.t.Context(), up.Token, registry.Activation{Size: 1, HashAlgo: "sha512", HashValue: "h", URL: secret.Text(at.Reveal()), Metadata: map[string]string{"store": "main"}, Key: m.ID})
		testkit.Must(h.t, err)
	}
}

func (h *harness) update(id string, fn func(*image.Image)) {
	h.t.Helper()
	_, err := h.db.Images.Update(h.t.Context(), id, func(m *image.Image) error { fn(m); return nil })
	testkit.Must(h.t, err)
}

// check returns the problems in alphabetical order.
func (h *harness) check() (Result, []string) {
	h.t.Helper()
	var found []string
	h.Found = func(p Problem) { found = append(found, strings.Join([]string{p.What, p.Where, p.ImageID}, ", ")) }
	r, err := h.Run(h.t.Context())
	testkit.Must(h.t, err)
	slices.Sort(found)
	return r, found
}

func TestCheckReportsUnusedObjectsOfImages(t *testing.T) {
	h := newHarness(t)
	exists := func(at backends.Locator) bool {
		_, err := h.store.Stat(t.Context(), at)
		return err == nil
	}
	deleted := func(m *image.Image) { m.Status = image.Deleted }
	_, _, complete := h.upload("")
	complete()
	missing, at, complete := h.upload("-" + token)
	complete()
	testkit.Must(t, h.store.Delete(t.Context(), at))
	h.upload("") // it still runs
	waiting, _, complete := h.upload("")
	complete()
	h.update(waiting, deleted) // the reaper removes the data

	id, unused, complete := h.upload("-" + token)
	complete()
	h.update(id, deleted)
	ups, err := h.db.Inventory.ObjectOwners(t.Context(), []string{id})
	testkit.Must(t, err)
	testkit.Must(t, h.db.Uploads.AbortUpload(t.Context(), ups.Uploads[0].Token, true))
	problem := "no image uses an object, main, " + id
	// Another image uses the object of a deleted one.
	id, at, complete = h.upload("")
	complete()
	user, _, complete := h.upload("")
	complete()
	h.update(user, func(m *image.Image) {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text(at.Reveal()), Status: "active"})
	})
	h.update(id, deleted)
	ups, err = h.db.Inventory.ObjectOwners(t.Context(), []string{id})
	testkit.Must(t, err)
	testkit.Must(t, h.db.Uploads.AbortUpload(t.Context(), ups.Uploads[0].Token, true))

	// Other services use the store.
	ofGlance, other := uuid.New().String(), uuid.New().String()
	var foreign []backends.Locator
	for _, key := range []string{ofGlance, other + "-" + token, "notes"} {
		foreign = append(foreign, backendtest.PutObject(t, h.store, key, []byte("x"), 1))
	}

	want := []string{mayBeForeign + ofGlance, mayBeForeign + other, "the data of an image is missing, main, " + missing}
	slices.Sort(want)
	all := append(slices.Clone(want), problem)
	slices.Sort(all)
	for _, h.DeleteUnused = range []bool{false, true} {
		r, found := h.check()
		if d := cmp.Diff(all, found); d != "" {
			t.Errorf("delete %v: %s", h.DeleteUnused, d)
		}
		if r != (Result{Locations: 4}) {
			t.Errorf("%+v", r)
		}
	}
	reaper := registry.Reaper{Uploads: h.db.Registry, Deleter: h, Log: slog.New(slog.DiscardHandler)}
	_, err = reaper.RunOnce(t.Context())
	testkit.Must(t, err)
	if exists(unused) {
		t.Error("the unused object still exists")
	}
	for _, at := range foreign {
		if !exists(at) {
			t.Error("an object of another service was deleted")
		}
	}
	if _, found := h.check(); !slices.Equal(found, want) {
		t.Errorf("after the deletion: %v", found)
	}
}

// A Glance and other clusters can use the same store, also with the same ids: glimpse replicate keeps
// them.
func TestUncertainObjectsAreNotDeleted(t *testing.T) {
	h := newHarness(t)
	h.DeleteUnused = true
	abort := func(id string) {
		t.Helper()
		ups, err := h.db.Inventory.ObjectOwners(t.Context(), []string{id})
		testkit.Must(t, err)
		testkit.Must(t, h.db.Uploads.AbortUpload(t.Context(), ups.Uploads[0].Token, true))
	}
	// After a failed upload to Glimpse, a Glance receives the data. It uses the id as the key.
	uploading, inGlance, _ := h.upload("")
	abort(uploading)
	// The image was deleted here. Another cluster has a copy with the same id.
	copied, inCluster, complete := h.upload("")
	complete()
	h.update(copied, func(m *image.Image) { m.Status = image.Deleted })
	abort(copied)
	// Both clusters have the image.
	shared, _, complete := h.upload("")
	complete()
	second := backendtest.PutObject(t, h.store, shared+"-"+token, []byte("x"), 1)

	want := []string{mayBeForeign + copied, mayBeForeign + shared, mayBeForeign + uploading}
	slices.Sort(want)
	if _, found := h.check(); !slices.Equal(found, want) {
		t.Errorf("%q", found)
	}
	reaper := registry.Reaper{Uploads: h.db.Registry, Deleter: h, Log: slog.New(slog.DiscardHandler)}
	_, err := reaper.RunOnce(t.Context())
	testkit.Must(t, err)
	for what, at := range map[string]backends.Locator{"an upload to Glance": inGlance, "the first object of another cluster": inCluster, "a further object of another cluster": second} {
		if _, err := h.store.Stat(t.Context(), at); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// An operator who deletes an image because of the check must not lose its other copy.
func TestCheckRecommendsNoDeletionWhileThereIsAnotherCopy(t *testing.T) {
	h := newHarness(t)
	id, first, complete := h.upload("")
	complete()
	second := backendtest.PutObject(t, h.store, id+"-"+token, []byte("x"), 1)
	h.update(id, func(m *image.Image) {
		m.Locations = append(m.Locations, image.Location{URL: secret.Text(second.Reveal()), Status: "active"})
	})
	actions := func() (all []string) {
		h.Found = func(p Problem) { all = append(all, p.Action) }
		_, err := h.Run(t.Context())
		testkit.Must(t, err)
		return all
	}
	testkit.Must(t, h.store.Delete(t.Context(), first))
	if got := actions(); len(got) != 1 || strings.Contains(got[0], "delete") {
		t.Errorf("with another copy: %q", got)
	}
	testkit.Must(t, h.store.Delete(t.Context(), second))
	if got := actions(); len(got) != 2 || !strings.Contains(got[0], "delete the image") || got[0] != got[1] {
		t.Errorf("without a copy: %q", got)
	}
}

// The folder of this node may be only a copy, and the file intact on another node.
func TestImageInSharedFolderIsNotGivenUp(t *testing.T) {
	h := newHarness(t)
	_, at, complete := h.upload("")
	complete()
	testkit.Must(t, h.store.Delete(t.Context(), at))
	stores, err := origin.NewStores([]origin.Store{{ID: "main", Traits: backends.Traits{Folder: true}, Schemes: []string{"mem"}, Backend: h.store}}, "main", false)
	testkit.Must(t, err)
	var actions []string
	h.Stores, h.Clustered, h.Found = stores, true, func(p Problem) { actions = append(actions, p.Action) }
	_, err = h.Run(t.Context())
	if err != nil || len(actions) != 1 || strings.Contains(actions[0], "delete") {
		t.Errorf("%q, %v", actions, err)
	}
}

func TestCheckReportsKnownDamageOnce(t *testing.T) {
	h := newHarness(t)
	id, at, complete := h.upload("")
	complete()
	testkit.Must(t, h.db.Audits.ScheduleAudits(t.Context(), time.Hour))
	due, err := h.db.Audits.DueAudits(t.Context(), "", 0, registry.LocationAudit{}, 2)
	if err != nil || len(due) != 1 {
		t.Fatalf("%v, %v", due, err)
	}
	if _, found := h.check(); len(found) > 0 {
		t.Errorf("without damage: %q", found)
	}
	if ok, err := h.db.Audits.ClaimAudit(t.Context(), due[0], "token", time.Minute); err != nil || !ok {
		t.Fatal(ok, err)
	}
	testkit.Must(t, h.db.Audits.FinishAudit(t.Context(), due[0].LocationID, "token", true))
	if _, found := h.check(); !slices.Equal(found, []string{"the data of an image is damaged, main, " + id}) {
		t.Errorf("after an audit: %q", found)
	}
	testkit.Must(t, h.store.Delete(t.Context(), at))
	if _, found := h.check(); !slices.Equal(found, []string{"the data of an image is missing, main, " + id}) {
		t.Errorf("after the loss of the object: %q", found)
	}
}

func (h *harness) AbortPublicName(context.Context, string, registry.PublicName) (bool, error) {
	return true, nil
}

func (h *harness) DeleteForeign(context.Context, registry.Upload) error { return errors.ErrUnsupported }

func (h *harness) AbortLocator(context.Context, string, secret.Text) (bool, error) { return true, nil }

func (h *harness) DeleteLocator(ctx context.Context, _ string, at secret.Text) error {
	if err := h.store.Delete(ctx, backends.NewLocator(at.Reveal())); !errors.Is(err, backends.ErrNotFound) {
		return err
	}
	return nil
}

func TestCheckReportsRowsAndCachedDataOfMissingImages(t *testing.T) {
	h := newHarness(t)
	h.upload("") // without any image, the table could still be loading
	_, err := h.db.Hashes.AddHashJob(t.Context(), "gone", time.Hour)
	testkit.Must(t, err)
	h.CountUnusedCached = func(context.Context, time.Duration) (int, error) { return 2, nil }
	want := []string{"cached data of 2 deleted images, cache, ", "rows of 1 deleted images, locations or uploads, glimpse_hashing, "}
	if _, found := h.check(); !slices.Equal(found, want) {
		t.Errorf("%q", found)
	}
}

// brokenList is a store that fails to list its objects.
type brokenList struct{ backends.Store }

func (brokenList) List(context.Context, func(string, backends.Locator) error) error {
	return backends.ErrUnavailable
}

func TestUnavailableStoreIsNoProblemOfItsImages(t *testing.T) {
	h := newHarness(t)
	_, at, complete := h.upload("")
	complete()
	testkit.Must(t, h.store.Delete(t.Context(), at))
	var err error
	h.Stores, err = origin.NewStores([]origin.Store{{ID: "main", Schemes: []string{"mem"}, Backend: brokenList{h.store}}}, "main", false)
	testkit.Must(t, err)
	h.Found = func(p Problem) { t.Errorf("%+v", p) }
	if r, err := h.Run(t.Context()); !errors.Is(err, backends.ErrUnavailable) || r != (Result{Skipped: 1}) {
		t.Errorf("%+v %v", r, err)
	}
}

func TestCheckSaysThatItsListIsIncomplete(t *testing.T) {
	h := newHarness(t)
	for range maxUnused + 1 {
		backendtest.PutObject(t, h.store, uuid.New().String()+"-"+token, []byte("x"), 1)
	}
	if r, found := h.check(); !r.Incomplete || len(found) != maxUnused {
		t.Errorf("%+v, %d problems", r, len(found))
	}
}

func (h *harness) MayDelete(context.Context, registry.ImageLocation, bool) (bool, error) {
	h.t.Error("no object of these tests has a twin")
	return false, nil
}
