package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"

	"golang.org/x/sync/errgroup"
)

var conversionTests = testGroup{
	"converted data replaces uploaded data":  testConversion,
	"a failed conversion ends the upload":    testFailedConversion,
	"converted copies replace all locations": testReplaceData,
	"the original upload can continue":       testCancelConversion,
}

func testConversion(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	original := beginUpload(t, r, m.ID)
	testkit.Must(t, r.SaveLocator(t.Context(), original.Token, "file:///original"))
	_, err := r.BeginConversion(t.Context(), original) // its answer is lost
	testkit.Must(t, err)
	up, err := r.BeginConversion(t.Context(), original)
	testkit.Must(t, err)
	testkit.Must(t, r.SaveLocator(t.Context(), up.Token, "file:///converted"))
	testkit.Must(t, r.RenewUpload(t.Context(), original.Token))
	_, err = r.CompleteUpload(t.Context(), original.Token, activation("file:///original"))
	checkKind(t, err, image.Gone)
	_, err = r.BeginConversion(t.Context(), original)
	checkKind(t, err, image.Gone)
	a := activation("file:///converted")
	a.Converted = &registry.Conversion{Upload: original.Token, DiskFormat: "raw", Uploaded: image.UploadedFile{Hash: "sha512:ab"}}
	checkToClean(t, r, original.Token, false)
	got, err := r.CompleteUpload(t.Context(), up.Token, a)
	testkit.Must(t, err)
	if got.Status != image.Active || *got.DiskFormat != "raw" || got.Properties[image.UploadedHashProperty] != "sha512:ab" || len(got.Locations) != 1 {
		t.Errorf("got %+v", got)
	}
	checkToClean(t, r, original.Token, true)
	const permission = registry.DeleteObject | registry.NeedsOtherCopy
	if may, err := r.ReapUpload(t.Context(), original.Token); err != nil || may != permission {
		t.Errorf("the original data: %v, %v", may, err)
	}
}

func testFailedConversion(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	original := beginUpload(t, r, m.ID)
	up, err := r.BeginConversion(t.Context(), original)
	testkit.Must(t, err)
	testkit.Must(t, r.AbortUpload(t.Context(), original.Token, false))
	if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Saving {
		t.Errorf("the image is %s during its conversion", got.Status)
	}
	testkit.Must(t, r.AbortUpload(t.Context(), up.Token, false))
	if got := dbtest.GetImage(t, r, m.ID); got.Status != image.Queued {
		t.Errorf("the image is %s after its conversion has failed", got.Status)
	}
}

func testCancelConversion(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	original := beginUpload(t, r, m.ID)
	testkit.Must(t, r.SaveLocator(t.Context(), original.Token, "file:///kept"))
	for range 20 {
		up, err := r.BeginConversion(t.Context(), original)
		testkit.Must(t, err)
		var renewal errgroup.Group // the file is still arriving
		for range 3 {
			renewal.Go(func() error { return r.RenewUpload(t.Context(), original.Token) })
		}
		for range 2 { // the first answer is lost
			testkit.Must(t, r.CancelConversion(t.Context(), original.Token, up.Token))
		}
		testkit.Must(t, renewal.Wait())
		testkit.Must(t, r.AbortUpload(t.Context(), up.Token, true))
	}
	a := activation("file:///kept")
	a.Converted = &registry.Conversion{Obstacle: "Too large."}
	got, err := r.CompleteUpload(t.Context(), original.Token, a)
	testkit.Must(t, err)
	if got.Status != image.Active || *got.DiskFormat != *m.DiskFormat || got.Properties[image.NotConvertedProperty] != "Too large." {
		t.Errorf("got %+v", got)
	}
	if kept, _, err := r.LoadUpload(t.Context(), original.Token); err != nil || kept.Locator != "file:///kept" || !kept.First {
		t.Errorf("%+v, %v", kept, err)
	}
	checkToClean(t, r, original.Token, false)
}

func testReplaceData(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	first := beginUpload(t, r, m.ID)
	testkit.Must(t, r.SaveLocator(t.Context(), first.Token, "file:///replaced-0"))
	_, err := r.CompleteUpload(t.Context(), first.Token, activation("file:///replaced-0"))
	testkit.Must(t, err)
	second, err := r.BeginCopy(t.Context(), m.ID, "other", "n1")
	testkit.Must(t, err)
	testkit.Must(t, r.SaveLocator(t.Context(), second.Token, "file:///replaced-1"))
	_, err = r.CompleteCopy(t.Context(), second.Token, "", addLocation("file:///replaced-1"))
	testkit.Must(t, err)
	m, err = r.Update(t.Context(), m.ID, func(m *image.Image) error {
		m.Locations[1].Metadata = map[string]string{"rack": "7"}
		return nil
	})
	testkit.Must(t, err)
	var copies []registry.ConvertedCopy
	for i, store := range []string{"main", "other"} {
		up, err := r.BeginCopy(t.Context(), m.ID, store, "n1")
		testkit.Must(t, err)
		a := activation([]string{"file:///converted-0", "file:///converted-1"}[i])
		a.Size, a.Converted = 99, &registry.Conversion{DiskFormat: "raw", Uploaded: image.UploadedFile{Hash: "sha512:ab"}}
		testkit.Must(t, r.SaveLocator(t.Context(), up.Token, a.URL))
		copies = append(copies, registry.ConvertedCopy{Upload: up, Activation: a, Old: m.Locations[i]})
	}
	_, err = r.ReplaceData(t.Context(), copies[:1])
	checkKind(t, err, image.Conflict)
	setSignature := func(set bool) {
		_, err := r.Update(t.Context(), m.ID, func(m *image.Image) error {
			if delete(m.Properties, "img_signature"); set {
				m.Properties["img_signature"] = "x"
			}
			return nil
		})
		testkit.Must(t, err)
	}
	setSignature(true)
	_, err = r.ReplaceData(t.Context(), copies)
	checkKind(t, err, image.Conflict)
	setSignature(false)
	got, err := r.ReplaceData(t.Context(), copies)
	testkit.Must(t, err)
	if *got.DiskFormat != "raw" || *got.Size != 99 || len(got.Locations) != 2 || got.Locations[1].URL != "file:///converted-1" || got.Locations[1].Metadata["rack"] != "7" || got.Properties[image.UploadedHashProperty] != "sha512:ab" {
		t.Errorf("got %+v", got)
	}
	for _, l := range got.Locations {
		if c, ok, err := r.VerifiedContent(t.Context(), l.ID); err != nil || !ok || c.Size != 99 {
			t.Errorf("%s: %+v, %v, %v", l.URL.Reveal(), c, ok, err)
		}
	}
	for _, up := range []registry.Upload{first, second} { // running downloads still need the old data
		checkToClean(t, r, up.Token, false)
	}
	if former, err := r.ReplacedLocations(t.Context(), m.ID); err != nil || len(former) != 2 || former[0].ID != m.Locations[0].ID {
		t.Errorf("the former locations: %v, %v", former, err)
	}
	_, err = r.ReplaceData(t.Context(), copies)
	if err == nil {
		t.Error("the same copies replaced the data twice")
	}
	late, err := r.BeginCopy(t.Context(), m.ID, "third", "n1")
	testkit.Must(t, err)
	_, err = r.ReplaceLocation(t.Context(), late, image.Location{}, activation("file:///former-data"))
	checkKind(t, err, image.Conflict)
	_, err = r.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.PendingDelete) })
	testkit.Must(t, err)
	checkToClean(t, r, first.Token, false)
	_, err = r.RestoreImage(t.Context(), m.ID)
	testkit.Must(t, err)
	_, err = r.Update(t.Context(), m.ID, func(m *image.Image) error { return m.SetStatus(image.Deleted) })
	testkit.Must(t, err)
	checkToClean(t, r, first.Token, true) // the former data goes with the image
	if may, err := r.ReapUpload(t.Context(), first.Token); err != nil || may != registry.DeleteObject {
		t.Errorf("the former data: %v, %v", may, err)
	}
}
