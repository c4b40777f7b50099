//go:build servers

package stores

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The second release has written credentials into all locations, and a Glance on its database may need them. So new
// locations contain credentials until the operator ends that.
func TestDatabaseOfSecondReleaseKeepsCredentialsInSwift(t *testing.T) {
	t.Parallel()
	swift, release := testenv.Swift(t), testenv.BuildRelease(t, testenv.ReleaseCommit(t, "0.2.0"))
	database := filepath.Join(t.TempDir(), "registry.db")
	sets := []string{"registry.url=sqlite:" + database, "default_store=obj"}
	for _, key := range []string{
		"type=swift", "auth_version=1", "user=" + swift.User, "key=" + swift.Key,
		"container=released", "create_container_on_put=true", "large_object_chunk_size=4MiB",
	} {
		sets = append(sets, "stores.obj."+key)
	}
	old := testenv.ReleasedGlimpse(t, release, append(sets, "stores.obj.auth_address="+swift.AuthURL)...)
	old.Start()
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 5<<20)
	inherited := nodetest.On(t, old.API).Create("of the release", "raw")
	nodetest.On(t, old.API).Upload(inherited, file)
	old.Stop()

	upgraded := testenv.Glimpse(t, append(sets, "stores.obj.auth_url="+swift.AuthURL)...)
	a := nodetest.On(t, upgraded.API)
	added := a.Create("after the upgrade", "raw")
	a.Upload(added, file)
	for _, id := range []string{inherited, added} {
		if !strings.Contains(readLocation(t, database, id), "@") {
			t.Errorf("the location of %s has no credentials", id)
		}
		a.CheckDownload(id, file)
	}

	upgraded.Stop()
	upgraded.Start("stores.obj.location_credentials=false")
	id := a.Create("without credentials", "raw")
	a.Upload(id, file)
	if at := readLocation(t, database, id); at != "swift+config://ref1/released/"+id {
		t.Errorf("the location is %s", at)
	}
	a.CheckDownload(id, file)
}

func readLocation(t *testing.T, database, id string) (url string) {
	t.Helper()
	db, err := sql.Open("sqlite", database+"?_pragma=busy_timeout(5000)")
	testkit.Must(t, err)
	defer db.Close()
	testkit.Must(t, db.QueryRow("SELECT value FROM image_locations WHERE image_id = ?", id).Scan(&url))
	return url
}
