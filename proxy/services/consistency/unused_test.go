package consistency

import (
	"slices"
	"strings"
	"testing"
	"uuid"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// addGlanceObject creates an image and an object with its id as the name, which no location has.
func (h *harness) addGlanceObject(change func(*image.Image)) string {
	h.t.Helper()
	m := image.Image{ID: uuid.New().String(), Status: image.Queued, Visibility: image.Private}
	change(&m)
	_, err := h.db.Images.Create(h.t.Context(), m)
	testkit.Must(h.t, err)
	backendtest.PutObject(h.t, h.store, m.ID, []byte("x"), 1)
	return m.ID
}

func TestObjectsThatAreBeingWrittenAreNotListed(t *testing.T) {
	h := newHarness(t)
	h.Restored = true
	for _, status := range []image.Status{image.Saving, image.Uploading, image.Importing} {
		h.addGlanceObject(func(m *image.Image) { m.Status = status })
	}
	h.addGlanceObject(func(m *image.Image) {
		m.Status, m.Properties = image.Active, map[string]string{"os_glance_importing_to_stores": "main"}
	})
	// A copy of Glimpse has given its object the name, and has not added its location yet.
	id := h.addGlanceObject(func(m *image.Image) { m.Status = image.Active })
	up, err := h.db.Uploads.BeginCopy(t.Context(), id, "main", "n1")
	testkit.Must(t, err)
	testkit.Must(t, h.db.Uploads.ClaimName(t.Context(), up.Token, registry.PublicName{URL: secret.Text("mem://m/" + id), Identity: "1"}))

	queued := h.addGlanceObject(func(*image.Image) {})
	if _, found := h.check(); !slices.Equal(found, []string{mayBeForeign + queued}) {
		t.Errorf("%q", found)
	}
}

const mayBeForeign = "no image uses an object, but another service may have written it, main, "

// With a wrong metadata_encryption_key, the operator must not be told to delete the data of all images.
func TestObjectsOfUnreadableLocationsAreNotListed(t *testing.T) {
	h := newHarness(t)
	h.addGlanceObject(func(m *image.Image) {
		m.Status, m.Locations = image.Active, []image.Location{{URL: secret.Text(strings.Repeat("QUJD", 16)), Status: "active"}}
	})
	if _, found := h.check(); len(found) > 0 {
		t.Errorf("%q", found)
	}
}

// The location may name the same object by another path.
func TestCheckAdvisesNoDeletionOfTheObjectOfAnExistingImage(t *testing.T) {
	h := newHarness(t)
	h.addGlanceObject(func(m *image.Image) {
		m.Status, m.Locations = image.Active, []image.Location{{URL: secret.Text("file:///link/" + m.ID), Status: "active"}}
	})
	var actions []string
	h.Found = func(p Problem) { actions = append(actions, p.Action) }
	if _, err := h.Run(t.Context()); err != nil || !strings.HasPrefix(strings.Join(actions, " "), "keep the object") {
		t.Errorf("%q, %v", actions, err)
	}
}

// The image's id is the name of the object in use, so the advice needs the full name of the unused object.
func TestAdviceNamesSecondObjectOfImage(t *testing.T) {
	h := newHarness(t)
	id, _, complete := h.upload("")
	complete()
	name := id + "-" + token
	backendtest.PutObject(t, h.store, name, []byte("x"), 1)
	var actions []string
	h.Found = func(p Problem) { actions = append(actions, p.Action) }
	if _, err := h.Run(t.Context()); err != nil || len(actions) != 1 || !strings.Contains(actions[0], " "+name+",") {
		t.Errorf("%q, %v", actions, err)
	}
}

func TestLeftoversOfGlanceHideNoProblem(t *testing.T) {
	r := run{unused: map[objectID]unusedObject{}, spareIn: map[string]string{}}
	for range maxUnused + 1 {
		r.noteUnused(objectID{"main", uuid.New().String()}, unusedObject{kind: unknownObject})
	}
	own := objectID{"main", uuid.New().String() + "-" + token}
	r.noteUnused(own, unusedObject{kind: ownObject})
	if _, ok := r.unused[own]; !ok || !r.result.Incomplete || len(r.unused) != maxUnused+1 {
		t.Errorf("%d objects, %+v", len(r.unused), r.result)
	}
}

// The objects that a copy of the database does not know are the newer images of the original.
func TestTrialAdvisesNoDeletion(t *testing.T) {
	h := newHarness(t)
	var err error
	trial := origin.Store{ID: "main", Schemes: []string{"mem"}, Backend: backends.KeepData(h.store)}
	h.Stores, err = origin.NewStores([]origin.Store{trial}, "main", false)
	testkit.Must(t, err)
	for _, key := range []string{uuid.New().String(), uuid.New().String() + "-" + token} {
		backendtest.PutObject(t, h.store, key, []byte("x"), 1)
	}
	var actions []string
	h.Found = func(p Problem) { actions = append(actions, p.Action) }
	_, err = h.Run(t.Context())
	if err != nil || len(actions) != 2 || strings.Contains(strings.Join(actions, " "), "delete") {
		t.Errorf("%q, %v", actions, err)
	}
}
