//go:build servers

package engine_test

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// A single server shows only that every session enables it.
func TestEverySessionEnablesCausalReads(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	for range 3 {
		conn, err := db.Pool.Conn(t.Context())
		testkit.Must(t, err)
		defer conn.Close()
		var bits int
		if err := conn.QueryRowContext(t.Context(), "SELECT @@SESSION.wsrep_sync_wait").Scan(&bits); err != nil || bits&1 == 0 {
			t.Errorf("wsrep_sync_wait is %d: %v", bits, err)
		}
	}
}
