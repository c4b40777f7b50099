//go:build servers

package keeping

import (
	"database/sql"
	"net/url"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// openServer also returns the connections of another program.
func openServer(t *testing.T, dsn string) (fixture, *sql.DB) {
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: dsn})
	testkit.Must(t, err)
	t.Cleanup(func() { db.Close() })
	testkit.Must(t, db.Sync(t.Context()))
	u, err := url.Parse(dsn)
	testkit.Must(t, err)
	other, err := sql.Open("mysql", u.User.String()+"@tcp("+u.Host+")"+u.Path)
	testkit.Must(t, err)
	t.Cleanup(func() { other.Close() })
	return fixture{t, db, func(statements ...string) {
		for _, s := range statements {
			_, err := other.Exec(s)
			testkit.Must(t, err)
		}
	}}, other
}

func TestRulesOnMariaDB(t *testing.T) { testRulesOnServer(t, testenv.MariaDB) }

func TestRulesOnMySQL(t *testing.T) { testRulesOnServer(t, testenv.MySQL) }

func testRulesOnServer(t *testing.T, newDatabase func(testing.TB) string) {
	open := func() fixture { f, _ := openServer(t, newDatabase(t)); return f }
	testKeeperFindsChanges(open())
	testRemovalsOfImports(open())
	testStatus(open())

	f := open()
	f.node("n1", "west", map[string]StoreRules{"site": {Rules: []image.Rule{{Name: "🐧 ä*"}}}})
	if got := f.node("n2", "east", nil).rules.Load().byID["site"].Rules; len(got) != 1 || got[0].Name != "🐧 ä*" {
		t.Errorf("another node has read %+v", got)
	}
	for _, least := range []time.Duration{0, 2 * time.Minute, 6 * time.Minute} {
		if wait, err := f.db.Keeping.BookTransfer(t.Context(), "west", 4*time.Minute, time.Second); err != nil || wait <= least {
			t.Errorf("a booking waits for %v, want more than %v: %v", wait, least, err)
		}
	}
}

func TestIdleKeeperReadsNoRowForEachImage(t *testing.T) {
	f, db := openServer(t, testenv.MariaDB(t))
	const old, from = "'2020-01-01 00:00:00'", " FROM seq_1_to_600"
	f.exec("SET GLOBAL userstat = 1",
		"INSERT INTO images (id, size, status, visibility, min_disk, min_ram, protected, os_hidden, created_at, updated_at, deleted)"+
			" SELECT seq, 1, 'active', 'public', 0, 0, 0, 0, "+old+", "+old+", 0"+from,
		"INSERT INTO image_locations (image_id, value, meta_data, status, created_at, deleted)"+
			` SELECT seq, seq, IF(seq > 2, '{"store": "site"}', '{"store": "main"}'), 'active', `+old+", 0"+from,
		"ANALYZE TABLE images, image_locations")
	s := f.node("n1", "west", map[string]StoreRules{"site": {Rules: []image.Rule{{Visibility: "public"}}}})
	if r := f.run(s); r.Seen != 600 || r.Kept != 2 {
		t.Fatalf("the first run: %+v", r)
	}
	rowsRead := func() (n int) {
		const query = "SELECT SUM(rows_read) FROM information_schema.table_statistics WHERE table_schema = DATABASE()"
		testkit.Must(t, db.QueryRow(query).Scan(&n))
		return n
	}
	before := rowsRead()
	f.run(s)
	testkit.Must(t, s.Refresh(t.Context()))
	if n := rowsRead() - before; before < 600 || n > 30 {
		t.Errorf("the first run has read %d rows, and an idle one %d", before, n)
	}
}
