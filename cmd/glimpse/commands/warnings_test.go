package commands

import (
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// The store refuses the URL, so the reaper gives up. Only the warning tells the operator about the data.
func TestCommandsWarnOfDataThatStaysInItsStore(t *testing.T) {
	for line, want := range map[string]string{
		"store clean":     "deleted 1 unfinished uploads and copies, kept 0\n",
		"db remove --yes": "removed Glimpse's tables and indexes\n",
	} {
		dir := sqltest.MemoryDir(t)
		file := filepath.Join(dir, "registry.db")
		testkit.Must(t, sqltest.CreateDatabase(file))
		s := testService{t: t, sets: []string{"--set", "data_dir=" + dir, "--set", "registry.url=sqlite:" + file}}
		s.operator("db claim", 0) // otherwise, the database may be a copy
		db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: "sqlite:" + file})
		testkit.Must(t, err)
		// The reaper keeps all data of an image without rows for its locations.
		m := origintest.Queue(t, db.Images, func(m *image.Image) { m.Locations = []image.Location{origintest.Location("main", m.ID)} })
		_, err = db.Deletions.ReleaseForeign(t.Context(), m.ID, "main", "", "other://user:sesame@127.0.0.1:1/disk")
		testkit.Must(t, err)
		testkit.Must(t, db.Close())

		var out string
		said := captureStderr(t, func() { out = s.operator(line, 0) })
		if out != want || !strings.Contains(said, `stays in its store" image=`+m.ID) || strings.Contains(said, "sesame") {
			t.Errorf("%s prints %q, and says %q", line, out, said)
		}
	}
}
