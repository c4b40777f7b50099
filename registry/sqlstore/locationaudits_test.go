package sqlstore

import (
	"slices"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// createLocation returns the id of the location of a new image.
func createLocation(t *testing.T, r testRegistry, url secret.Text) (imageID string, locationID int64) {
	t.Helper()
	m := createImageAt(t, r, map[string]string{"store": "main"}, url)
	return m.ID, m.Locations[0].ID
}

func dueAudits(t *testing.T, r testRegistry, node string, period time.Duration) (ids []int64) {
	t.Helper()
	var after registry.LocationAudit
	for {
		page, err := r.DueAudits(t.Context(), node, period, after, 2)
		testkit.Must(t, err)
		if len(page) == 0 {
			slices.Sort(ids)
			return ids
		}
		for _, a := range page {
			ids, after = append(ids, a.LocationID), a
		}
	}
}

// testLocationAudits needs a registry without other locations.
func testLocationAudits(t *testing.T, r testRegistry) {
	const none = -time.Hour // every location is due
	var ids []int64
	for _, url := range []secret.Text{"file:///a1", "file:///a2", "file:///a3", "file:///a4", "file:///a5"} {
		_, id := createLocation(t, r, url)
		ids = append(ids, id)
	}
	if got := dueAudits(t, r, "", none); len(got) != 0 {
		t.Errorf("due before they were scheduled: %v", got)
	}
	testkit.Must(t, r.ScheduleAudits(t.Context(), 10*24*time.Hour))
	testkit.Must(t, r.ScheduleAudits(t.Context(), 10*24*time.Hour))
	if got := dueAudits(t, r, "", none); !slices.Equal(got, ids) {
		t.Errorf("got %v, want %v", got, ids)
	}
	if got := dueAudits(t, r, "", time.Minute); len(got) != 0 {
		t.Errorf("new locations are due: %v", got)
	}

	due, err := r.DueAudits(t.Context(), "", none, registry.LocationAudit{}, 10)
	testkit.Must(t, err)
	a := due[slices.IndexFunc(due, func(a registry.LocationAudit) bool { return a.LocationID == ids[1] })]
	claim := func(token string, hold time.Duration, want bool) {
		t.Helper()
		if ok, err := r.ClaimAudit(t.Context(), a, token, hold); err != nil || ok != want {
			t.Errorf("claim of %s: %v %v, want %v", token, ok, err, want)
		}
	}
	claim("one", time.Hour, true)
	claim("two", time.Hour, false)
	claim("one", time.Hour, true) // renewed
	if got := dueAudits(t, r, "", none); slices.Contains(got, a.LocationID) || len(got) != 4 {
		t.Errorf("with a claimed one: %v", got)
	}
	claim("one", 0, true)
	claim("two", time.Hour, true)
	testkit.Must(t, r.FinishAudit(t.Context(), a.LocationID, "one", true)) // too late
	damaged := func() []registry.LocationAudit {
		t.Helper()
		all, err := r.DamagedLocations(t.Context(), 10)
		testkit.Must(t, err)
		return all
	}
	if got := damaged(); len(got) != 0 {
		t.Errorf("a late result was stored: %v", got)
	}
	time.Sleep(time.Millisecond) // otherwise both audits could have the same time
	testkit.Must(t, r.FinishAudit(t.Context(), a.LocationID, "two", true))
	if got := damaged(); len(got) != 1 || got[0].LocationID != a.LocationID || got[0].ImageID != a.ImageID || !got[0].Damaged || !got[0].Last.After(a.Last) {
		t.Errorf("got %v, want %v", got, a)
	}
	claim("three", time.Hour, false) // the location was audited since

	testkit.Must(t, r.RequestAudits(t.Context(), due[0].ImageID, due[1].LocationID))
	if got := dueAudits(t, r, "", 100*time.Hour); len(got) != 0 {
		t.Errorf("the location of another image is due: %v", got)
	}
	testkit.Must(t, r.RequestAudits(t.Context(), due[0].ImageID, 0))
	if got := dueAudits(t, r, "", 100*time.Hour); !slices.Equal(got, []int64{due[0].LocationID}) {
		t.Errorf("got %v, want only the location of the requested image", got)
	}

	// The file of a5 is in the folder of a node.
	last, err := r.Get(t.Context(), due[len(due)-1].ImageID)
	testkit.Must(t, err)
	location := last.Locations[0].ID
	up, err := r.BeginCopy(t.Context(), last.ID, "main", "n1")
	testkit.Must(t, err)
	testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///n1"))
	_, err = r.CompleteCopy(t.Context(), up.Token, "n1", func(m *image.Image) error {
		m.Locations = append(m.Locations, image.Location{URL: "file:///n1", Status: "active"})
		return nil
	})
	testkit.Must(t, err)
	testkit.Must(t, r.ScheduleAudits(t.Context(), time.Hour))
	if one, two := dueAudits(t, r, "n1", none), dueAudits(t, r, "n2", none); len(one) != 6 || len(two) != 5 {
		t.Errorf("n1 has %v, n2 has %v", one, two)
	}

	_, err = r.SavePin(t.Context(), registry.Pin{LocationID: location, Size: 1})
	testkit.Must(t, err)
	testkit.Must(t, r.MarkCorrupt(t.Context(), location))
	if got := damaged(); len(got) != 2 {
		t.Errorf("a corrupt pin is missing: %v", got)
	}
	deleteImage(t, r, a.ImageID)
	deleteImage(t, r, last.ID)
	if got, bad := dueAudits(t, r, "", none), damaged(); len(got) != 3 || len(bad) != 0 {
		t.Errorf("after a deletion: %v, %v", got, bad)
	}
}

// testReplaceLocation belongs to uploadTests.
func testReplaceLocation(t *testing.T, r testRegistry) {
	for name, uploaded := range map[string]bool{"uploaded": true, "written by Glance": false} {
		old := secret.Text("file:///damaged-" + name)
		var m image.Image
		if uploaded {
			m = dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
			up := beginUpload(t, r, m.ID)
			testkit.Must(t, r.SaveLocator(t.Context(), up.Token, old))
			var err error
			m, err = r.CompleteUpload(t.Context(), up.Token, activation(string(old)))
			testkit.Must(t, err)
		} else {
			m = createImageAt(t, r, map[string]string{"store": "main"}, old)
		}
		up, err := r.BeginCopy(t.Context(), m.ID, "main", "n1")
		testkit.Must(t, err)
		url := "file:///correct-" + name
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, secret.Text(url)))
		gone := m.Locations[0]
		gone.ID += 1000
		_, err = r.ReplaceLocation(t.Context(), up, gone, activation(url))
		checkKind(t, err, image.Conflict)
		got, err := r.ReplaceLocation(t.Context(), up, m.Locations[0], activation(url))
		testkit.Must(t, err)
		if len(got.Locations) != 1 || got.Locations[0].URL != secret.Text(url) || got.Locations[0].ID == m.Locations[0].ID || got.Status != image.Active {
			t.Errorf("%s: %+v", name, got)
		}
		if p, ok, err := r.LoadPin(t.Context(), got.Locations[0].ID); err != nil || !ok || p.Validator != "etag" || p.Corrupt {
			t.Errorf("%s: the pin is %v %v %v", name, p, ok, err)
		}
		if c, ok, err := r.VerifiedContent(t.Context(), got.Locations[0].ID); err != nil || !ok || c.Hash != "h" {
			t.Errorf("%s: the content is %v %v %v", name, c, ok, err)
		}
		clean, err := r.UploadsToClean(t.Context(), 100, registry.StoreAccess{})
		testkit.Must(t, err)
		if slices.ContainsFunc(clean, func(u registry.Upload) bool { return u.Locator == old || u.Locator == secret.Text(url) }) {
			t.Errorf("%s: the reaper gets %v", name, clean)
		}
		_, err = r.ReplaceLocation(t.Context(), up, got.Locations[0], activation(url+"2"))
		checkKind(t, err, image.Gone)

		up, err = r.BeginCopy(t.Context(), m.ID, "main", "n1")
		testkit.Must(t, err)
		got, err = r.ReplaceLocation(t.Context(), up, image.Location{}, activation(url+"3"))
		if testkit.Must(t, err); len(got.Locations) != 2 || got.Locations[0].URL != secret.Text(url) {
			t.Errorf("%s: without an old location, the image has %+v", name, got.Locations)
		}
	}
}
