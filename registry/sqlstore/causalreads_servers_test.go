//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// A single server shows only that every session enables it.
func TestEverySessionEnablesCausalReads(t *testing.T) {
	db := openDB(t, Config{URL: testenv.MariaDB(t)})
	for range 3 {
		conn, err := db.pool.Conn(t.Context())
		testkit.Must(t, err)
		defer conn.Close()
		var bits int
		if err := conn.QueryRowContext(t.Context(), "SELECT @@SESSION.wsrep_sync_wait").Scan(&bits); err != nil || bits&1 == 0 {
			t.Errorf("wsrep_sync_wait is %d: %v", bits, err)
		}
	}
}
