//go:build servers

package systest

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// With an unchanged configuration, the second release reads and deletes what this version writes to Swift: as a node
// that is not upgraded yet, or after the way back. The locations contain credentials until the operator ends that.
func TestSecondReleaseUsesNewImagesInSwift(t *testing.T) {
	t.Parallel()
	swift, release := testenv.Swift(t), testenv.BuildRelease(t, secondRelease)
	database := filepath.Join(t.TempDir(), "registry.db")
	sets := []string{"registry.url=sqlite:" + database, "default_store=obj"}
	for _, key := range []string{
		"type=swift", "auth_version=1", "auth_address=" + swift.AuthURL, "user=" + swift.User, "key=" + swift.Key,
		"container=released", "create_container_on_put=true", "large_object_chunk_size=4MiB",
	} {
		sets = append(sets, "stores.obj."+key)
	}
	old := testenv.ReleasedGlimpse(t, release, sets...)
	old.Start()
	upgraded := testenv.Glimpse(t, sets...)
	writer, reader := on(t, upgraded.API), on(t, old.API)
	file := filepath.Join(t.TempDir(), "image")
	random(t, file, 5<<20)

	first, second := writer.create("first upload", "raw"), writer.create("name is taken", "raw")
	writer.upload(first, file)
	testenv.Run(t, swift.Env(), "swift", "upload", "--object-name", second, "released", file)
	writer.upload(second, file)
	for _, id := range []string{first, second} {
		if !strings.Contains(readLocation(t, database, id), "@") {
			t.Errorf("the location of %s has no credentials", id)
		}
		reader.checkDownload(id, file)
		if code, text := reader.text("DELETE", "/v2/images/"+id, ""); code != 204 {
			t.Errorf("%d %s", code, text)
		}
	}
	testkit.WaitUntil(t, "only the foreign object is left", func() bool {
		return testenv.Run(t, swift.Env(), "swift", "list", "released") == second+"\n"
	})

	upgraded.Stop()
	upgraded.Start("stores.obj.location_credentials=false")
	id := writer.create("without credentials", "raw")
	writer.upload(id, file)
	if at := readLocation(t, database, id); at != "swift+config://ref1/released/"+id {
		t.Errorf("the location is %s", at)
	}
	reader.checkDownload(id, file)
}

func readLocation(t *testing.T, database, id string) (url string) {
	t.Helper()
	db, err := sql.Open("sqlite", database+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	defer db.Close()
	testkit.Must(t, db.QueryRow("SELECT value FROM image_locations WHERE image_id = ?", id).Scan(&url))
	return url
}
