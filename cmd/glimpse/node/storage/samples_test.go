package storage

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"glimpse/backends/open"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

// Operators copy the samples of docs/stores.md, so each one must pass the checks of a start without any further key.
func TestManualHasCompleteSampleOfEachStoreType(t *testing.T) {
	blocks := testenv.DocBlocks(t, "yaml")
	names := map[string]string{
		"file": "filestore", "http": "httpstore", "rbd": "rbdstore", "s3": "s3store", "swift": "swiftstore",
	}
	for _, kind := range open.Types() {
		t.Run(kind, func(t *testing.T) {
			sample := blocks[names[kind]]
			if sample == "" {
				t.Fatal("docs/stores.md has no sample of this type")
			}
			c, err := config.Parse([]byte(sample), filepath.Join(t.TempDir(), "glimpse.yaml"))
			testkit.Must(t, err)
			hasKind := func(s config.Store) bool { return s["type"] == kind }
			if !slices.ContainsFunc(slices.Collect(maps.Values(c.Stores)), hasKind) {
				t.Fatalf("the sample has no store of this type:\n%s", sample)
			}
			// A build without Ceph refuses an rbd store, but only after it has accepted the keys.
			err = CheckStores(t.Context(), c)
			if err != nil && !strings.Contains(err.Error(), "this build does not support the type rbd") {
				t.Fatal(err)
			}
		})
	}
}
