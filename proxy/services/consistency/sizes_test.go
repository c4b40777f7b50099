package consistency

import (
	"context"
	"slices"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

func TestCheckReportsFilesWithWrongSize(t *testing.T) {
	h := newHarness(t)
	var err error
	folder := origin.Store{ID: "main", Schemes: []string{"mem"}, Backend: h.store, Traits: backends.Traits{Folder: true}}
	h.Stores, err = origin.NewStores([]origin.Store{folder}, "main", false)
	testkit.Must(t, err)
	withData := func(data string) string {
		id, at, complete := h.upload("")
		complete()
		testkit.Must(t, h.store.Delete(t.Context(), at))
		backendtest.PutObject(t, h.store, id, []byte(data), -1)
		return id
	}
	withData("x")
	want := []string{
		"the file of an image is larger than the image, main, " + withData("xx"),
		"the file of an image is truncated, main, " + withData(""),
	}
	if _, got := h.check(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	h.IsElsewhere = func(context.Context, image.Location) (bool, error) { return true, nil }
	if _, got := h.check(); slices.Contains(got, want[1]) {
		t.Errorf("the file of another node: %q", got)
	}
}

// stuckRegistry has an image that is saving for days.
type stuckRegistry struct{ Registry }

func (stuckRegistry) StuckImages(context.Context, int) ([]string, error) { return []string{"id"}, nil }

func TestCheckWarnsOfImageThatIsSavingForDays(t *testing.T) {
	h := newHarness(t)
	var found []Problem
	h.Registry, h.Found = stuckRegistry{h.Registry}, func(p Problem) { found = append(found, p) }
	if _, err := h.Run(t.Context()); err != nil || len(found) != 1 || found[0].ImageID != "id" || !found[0].IsWarning {
		t.Errorf("%+v, %v", found, err)
	}
}
