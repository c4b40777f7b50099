package commands

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/sqltest"
)

func TestCacheListHasAllQueuedImages(t *testing.T) {
	const count = 10_001
	file := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(file))
	db, err := sql.Open("sqlite", file)
	testkit.Must(t, err)
	defer db.Close()
	_, err = db.ExecContext(t.Context(), `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
		INSERT INTO glimpse_cache_queue (image_id, token, tries, due, added) SELECT i, i, 0, 0, i FROM n`, count)
	testkit.Must(t, err)
	s := testService{t: t, sets: []string{"--set", "registry.url=sqlite:" + file, "--set", "data_dir=" + t.TempDir(), "--set", "listen.ops=" + testenv.FreeAddress(t)}}
	if rows := decode[[]cacheRow](t, s.operator("cache list --json", 0)); len(rows) != count {
		t.Errorf("%d rows", len(rows))
	}
}

// The periodic report of a node begins after a random delay. The command must not depend on that report.
func TestCacheListFindsNodeThatHasJustStarted(t *testing.T) {
	s := startTestNode(t)
	id := s.push("--name first", 3000)
	testkit.WaitUntil(t, "the image is cached", func() bool { return strings.Contains(s.user("image show first", 0), s.url) })
	s.operator("cache list", 0, id)
}
