//go:build servers

package sqlstore

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
)

// A group takes long to start, so the subtests share one.
func TestSeveralPrimaries(t *testing.T) {
	group := testenv.StartMySQLGroup(t, testenv.SeveralPrimaries, "--group-replication-member-expel-timeout=3600")
	t.Run("reads are fresh", func(t *testing.T) { testFreshReads(t, group.Database(t)) })
	t.Run("a former lease can't commit", func(t *testing.T) { testFormerLeaseCannotCommit(t, group.Database(t)) })
	t.Run("a hold on another server", func(t *testing.T) { testHoldOnOtherServerKeepsData(t, group.Database(t)) })
	t.Run("a hold during the removal", func(t *testing.T) { testHoldDuringRemovalKeepsData(t, group.Database(t)) })
	t.Run("imports", func(t *testing.T) { testImportsChangeOneAfterTheOther(t, group.Database(t)) })
	t.Run("a change on another server", func(t *testing.T) { testChangeOfOtherServerIsNotLost(t, group.Database(t)) })
	t.Run("a definition on another server", func(t *testing.T) { testDefinitionOfOtherServerIsNotLost(t, group.Database(t)) })
	t.Run("names", func(t *testing.T) { testOnlyOneUploadGetsName(t, group.Database(t)) })
	t.Run("a stronger level stays", func(t *testing.T) {
		dsn := group.Database(t)[2]
		group.Servers[2].Exec(t, "SET GLOBAL group_replication_consistency = 'AFTER'")
		defer group.Servers[2].Exec(t, "SET GLOBAL group_replication_consistency = DEFAULT")
		level, err := engine.QueryStrings(t.Context(), openDB(t, Config{URL: dsn}).pool, "SELECT @@group_replication_consistency")
		if err != nil || level[0] != "BEFORE_AND_AFTER" {
			t.Errorf("%v, %v", level, err)
		}
	})
	t.Run("no quorum", func(t *testing.T) { testGroupWithoutQuorum(t, group) })
}

// The second server can't apply anything while one of its sessions has locked a table that an earlier change needs.
func testFreshReads(t *testing.T, dsns []string) {
	one := openSyncedDB(t, Config{URL: dsns[0]})
	two := openDB(t, Config{URL: dsns[1]})
	dbtest.ExecAll(t, one.pool, "CREATE TABLE late (id int PRIMARY KEY)")
	m := dbtest.CreateImage(t, one.Registry, dbtest.NewQueuedImage())
	testkit.WaitUntil(t, "the second server has the image", func() bool { _, err := two.Images.Get(t.Context(), m.ID); return err == nil })
	pool, err := two.pool.OpenSlowPool("")
	testkit.Must(t, err)
	defer pool.Close()
	pool.SetMaxOpenConns(1)
	testkit.Must(t, engine.RunStatements(t.Context(), pool, []string{"LOCK TABLES late READ"}))
	dbtest.ExecAll(t, one.pool, "INSERT INTO late VALUES (1)")
	deleteImage(t, one.Registry, m.ID)

	if _, err := two.Images.Get(t.Context(), m.ID); image.KindOf(err) != image.Unavailable {
		t.Errorf("a deleted image on the late server: %v", err)
	}
	testkit.Must(t, pool.Close())
	checkKind(t, registry.OutlastOutage(t.Context(), func() error { _, err := two.Images.Get(t.Context(), m.ID); return err }), image.NotFound)
}

func testGroupWithoutQuorum(t *testing.T, group *testenv.MySQLGroup) {
	var log testkit.Log
	db := openSyncedDB(t, Config{URL: dbtest.OrdinaryUser(t, group.Database(t)[0]), Log: slog.New(slog.NewTextHandler(&log, nil))})
	m := dbtest.CreateImage(t, db.Registry, dbtest.NewQueuedImage())
	resume1, resume2 := group.Servers[1].Pause(t), group.Servers[2].Pause(t)
	testkit.WaitUntil(t, "an idle node misses the quorum", db.LacksQuorum)
	if _, err := db.Images.Get(t.Context(), m.ID); image.KindOf(err) != image.Unavailable || !errors.Is(err, engine.ErrNoQuorum) {
		t.Errorf("a read: %v", err)
	}
	if reachable, _ := db.Reachable(); reachable {
		t.Error("the database is reachable")
	}
	testkit.WaitUntil(t, "the log names the cause", func() bool { return strings.Contains(log.String(), "no quorum") })

	// A session that has waited for a minute allows another probe, so a very slow machine may see one more.
	const waiting = "SELECT COUNT(*) FROM information_schema.processlist WHERE state LIKE 'Executing hook%'"
	before := group.Servers[0].Number(t, waiting)
	for range 4 {
		if err := db.pool.Probe(t.Context()); !errors.Is(err, engine.ErrNoQuorum) {
			t.Errorf("a probe: %v", err)
		}
	}
	if after := group.Servers[0].Number(t, waiting); before == 0 || after > before+2 {
		t.Errorf("the probes have raised the number of waiting sessions from %d to %d", before, after)
	}

	resume1()
	resume2()
	testkit.Must(t, registry.OutlastOutage(t.Context(), func() error {
		_, err := db.Images.Update(t.Context(), m.ID, func(m *image.Image) error { m.MinDisk = 1; return nil })
		return err
	}))
}
