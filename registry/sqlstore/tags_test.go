package sqlstore

import (
	"slices"
	"strconv"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
)

var tagTests = testGroup{
	"single tags are added and removed":    testSingleTags,
	"the quota limits single tags":         testTagLimit,
	"a tag of an unknown image is refused": testTagNoImage,
}

// changeTag adds or removes a tag.
func changeTag(t *testing.T, r registry.Registry, id, tag string, limit int, add bool) error {
	t.Helper()
	_, err := r.UpdateTag(t.Context(), id, tag, limit, func(m *image.Image) error {
		m.Tags = slices.DeleteFunc(m.Tags, func(have string) bool { return have == tag })
		if add {
			m.Tags = append(m.Tags, tag)
		}
		return nil
	})
	return err
}

func testSingleTags(t *testing.T, r testRegistry) {
	m := newCompleteImage()
	m.Tags = []string{"z", "a"}
	m = dbtest.CreateImage(t, r, m)
	testkit.Must(t, changeTag(t, r, m.ID, "ö'", -1, true))
	testkit.Must(t, changeTag(t, r, m.ID, "z", -1, false))
	got := dbtest.GetImage(t, r, m.ID)
	if !slices.Equal(got.Tags, []string{"a", "ö'"}) || got.Version != m.Version+2 {
		t.Errorf("the tags are %q, the version is %d after %d", got.Tags, got.Version, m.Version)
	}
	bare, err := r.GetWithoutTags(t.Context(), m.ID)
	testkit.Must(t, err)
	if len(bare.Tags) > 0 || bare.Version != got.Version || len(bare.Properties) != len(got.Properties) || len(bare.Locations) != len(got.Locations) {
		t.Errorf("the record without tags is %+v", bare)
	}
}

func testTagLimit(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	testkit.Must(t, changeTag(t, r, m.ID, "a", 2, true))
	testkit.Must(t, changeTag(t, r, m.ID, "b", 2, true))
	checkKind(t, changeTag(t, r, m.ID, "c", 2, true), image.TooLarge)
	testkit.Must(t, changeTag(t, r, m.ID, "a", 2, true)) // the image has it
	testkit.Must(t, changeTag(t, r, m.ID, "a", 0, false))
	if got := dbtest.GetImage(t, r, m.ID); !slices.Equal(got.Tags, []string{"b"}) {
		t.Errorf("the tags are %q", got.Tags)
	}
}

// A node that has counted the tags doesn't see those that another one adds.
func TestLargeTagLimitCountsChangesOfAllNodes(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		const limit = 600
		r, other := openSyncedDB(t, Config{URL: url}), openDB(t, Config{URL: url})
		m := dbtest.CreateImage(t, r.Registry, dbtest.NewQueuedImage())
		testkit.Must(t, changeTag(t, r.Registry, m.ID, "a", limit, true))
		_, err := other.Images.Update(t.Context(), m.ID, func(m *image.Image) error {
			for i := range limit - 1 {
				m.Tags = append(m.Tags, strconv.Itoa(i))
			}
			return nil
		})
		testkit.Must(t, err)
		checkKind(t, changeTag(t, r.Registry, m.ID, "b", limit, true), image.TooLarge)
	})
}

func testTagNoImage(t *testing.T, r testRegistry) {
	m := dbtest.CreateImage(t, r, dbtest.NewQueuedImage())
	deleteImage(t, r, m.ID)
	checkKind(t, changeTag(t, r, m.ID, "a", -1, true), image.NotFound)
	_, err := r.GetWithoutTags(t.Context(), m.ID)
	checkKind(t, err, image.NotFound)
}
