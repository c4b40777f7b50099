//go:build servers

package sqlstore

import (
	"fmt"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/dbtest"
)

// countRowsRead returns the number of rows that MariaDB reads in this database while fn runs.
func countRowsRead(t *testing.T, db *DB, fn func()) int {
	t.Helper()
	dbtest.ExecAll(t, db.pool, "SET GLOBAL userstat = 1", "ANALYZE TABLE images, image_locations, glimpse_uploads, glimpse_members, glimpse_nodes")
	read := func() (n int) {
		const query = "SELECT COALESCE(SUM(rows_read), 0) FROM information_schema.table_statistics WHERE table_schema = DATABASE()"
		testkit.Must(t, db.pool.QueryRow(query).Scan(&n))
		return n
	}
	before := read()
	fn()
	return read() - before
}

func TestIdleNodeReadsNoRowForEachNode(t *testing.T) {
	const others = 200
	url := testenv.MariaDB(t)
	openSyncedDB(t, Config{URL: url})
	db := startNode(t, Config{URL: url}, "node")
	sendBeat(t, db, "node")
	addUploadedImages(t, db, others)
	dbtest.ExecAll(t, db.pool, "UPDATE images SET size = 0", fmt.Sprint("INSERT INTO glimpse_members SELECT seq, 1, 1 FROM seq_1_to_", others),
		"INSERT INTO glimpse_nodes (id, name, zone, gossip, peer, api, epoch, role, state, stores, lease, ttl, beat)"+
			fmt.Sprint(" SELECT seq, '', '', '', '', '', 1, '', '', '', 0, 0, 0 FROM seq_1_to_", others))
	rows := countRowsRead(t, db, func() {
		sendBeat(t, db, "node")
		checkRefusal(t, "the only node that runs", db, nil)
	})
	if rows == 0 || rows > others/10 {
		t.Errorf("a heartbeat and the rule about owners have read %d rows", rows)
	}
}
