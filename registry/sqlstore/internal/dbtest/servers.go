package dbtest

import (
	"fmt"
	"net/url"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore/internal/engine"
)

// LimitedServer returns the URL of a server that allows most connections, and a function that counts them.
func LimitedServer(t *testing.T, dsn string, most int) (limited string, count func() int) {
	admin, _ := OpenPool(t, dsn)
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	name := u.Path[1:] // of the database, and of the new user
	for _, q := range []string{
		fmt.Sprintf("CREATE USER '%s'@'%%' IDENTIFIED BY 'secret' WITH MAX_USER_CONNECTIONS %d", name, most),
		"GRANT ALL ON `" + name + "`.* TO '" + name + "'@'%'",
	} {
		if _, err := admin.ExecContext(t.Context(), q); err != nil {
			t.Fatal(err)
		}
	}
	u.User = url.UserPassword(name, "secret")
	return u.String(), func() (n int) {
		if err := admin.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM information_schema.processlist WHERE user = ?", name).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
}

// CountReads returns the number of rows that the connection has read so far.
func CountReads(t *testing.T, pool *engine.Pool) int {
	t.Helper()
	return SumStatus(t, pool, "HANDLER_READ")
}

// SumStatus adds up the counters of the only connection whose names begin with a regular expression.
func SumStatus(t *testing.T, pool *engine.Pool, names string) (n int) {
	t.Helper()
	const sum, matches = "SELECT SUM(variable_value) FROM ", " UPPER(variable_name) REGEXP CONCAT('^', ?)"
	var connection int
	var isMariaDB bool
	testkit.Must(t, pool.QueryRowContext(t.Context(), "SELECT CONNECTION_ID(), VERSION() LIKE '%MariaDB%'").Scan(&connection, &isMariaDB))
	if isMariaDB {
		testkit.Must(t, pool.QueryRowContext(t.Context(), sum+"information_schema.session_status WHERE"+matches, names).Scan(&n))
		return n
	}
	other, err := pool.OpenSlowPool("") // MySQL also counts the rows of this query
	testkit.Must(t, err)
	defer other.Close()
	testkit.Must(t, other.QueryRowContext(t.Context(), sum+"performance_schema.status_by_thread WHERE thread_id = PS_THREAD_ID(?) AND"+matches, connection, names).Scan(&n))
	return n
}

// OrdinaryUser returns the URL of an account that has rights only in its database, like the one of Glance.
func OrdinaryUser(t *testing.T, dsn string) string {
	limited, _ := LimitedServer(t, dsn, 0)
	return limited
}
