//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
)

// The number of rows that a list reads must not grow with the number of images. Here, it could be
// thousands.
func TestListsReadFewRows(t *testing.T) { runOnServers(t, testListsReadFewRows) }

func testListsReadFewRows(t *testing.T, url string) {
	const limit = 700
	db := openSyncedDB(t, Config{URL: url})
	addImages(t, db, 500)
	db.limits = searchLimits{candidates: 50, inOrder: [2]int{50, 100}}
	if _, err := db.usableIndexes(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.pool.SetMaxOpenConns(1) // the server counts the rows of each connection
	for name, q := range fastLists {
		for caller, as := range listCallers {
			q := as(q)
			before := countReads(t, db)
			page, err := db.findPage(t.Context(), q)
			if n := countReads(t, db) - before; err != nil || len(page) == 0 || n > limit {
				t.Errorf("%s, %s: %d images, %d rows read, %v", name, caller, len(page), n, err)
			}
		}
	}
}

// countReads returns the number of rows that the connection has read so far.
func countReads(t *testing.T, db *DB) int {
	t.Helper()
	return sumStatus(t, db, "HANDLER_READ")
}

// sumStatus adds up the counters of the only connection whose names begin with a regular expression.
func sumStatus(t *testing.T, db *DB, names string) (n int) {
	t.Helper()
	const sum, matches = "SELECT SUM(variable_value) FROM ", " UPPER(variable_name) REGEXP CONCAT('^', ?)"
	var connection int
	var isMariaDB bool
	testkit.Must(t, db.pool.QueryRow("SELECT CONNECTION_ID(), VERSION() LIKE '%MariaDB%'").Scan(&connection, &isMariaDB))
	if isMariaDB {
		testkit.Must(t, db.pool.QueryRow(sum+"information_schema.session_status WHERE"+matches, names).Scan(&n))
		return n
	}
	other, err := db.openSlowPool(db.address) // MySQL also counts the rows of this query
	testkit.Must(t, err)
	defer other.Close()
	testkit.Must(t, other.QueryRow(sum+"performance_schema.status_by_thread WHERE thread_id = PS_THREAD_ID(?) AND"+matches, connection, names).Scan(&n))
	return n
}

func TestIndexesFitIntoOldRowFormats(t *testing.T) {
	for _, charset := range []string{"utf8mb3", "utf8mb4"} {
		t.Run(charset, func(t *testing.T) {
			runOnServers(t, func(t *testing.T, url string) {
				db := openSyncedDB(t, Config{URL: url})
				testkit.Must(t, db.RemoveSchema(t.Context()))
				for _, query := range []string{
					"ALTER TABLE images ROW_FORMAT=COMPACT, MODIFY name varchar(255) CHARACTER SET " + charset,
					"ALTER TABLE image_members ROW_FORMAT=COMPACT",
				} {
					if _, err := db.pool.Exec(query); err != nil {
						t.Fatal(err)
					}
				}
				if added, err := db.Optimize(t.Context()); err != nil || len(added) != len(indexes) {
					t.Errorf("%v, %v", added, err)
				}
			})
		})
	}
}
