package testenv

import (
	"os"
	"path/filepath"
	"testing"
)

// MariaDBWithOptions starts a server of its own, and returns the URL of an empty database.
func MariaDBWithOptions(t testing.TB, options ...string) (dsn string) {
	t.Helper()
	s := newMariaDBServer(t)
	check(t, os.Chmod(filepath.Dir(s.dir), 0o755)) // the server has another user
	s.install(t)
	s.start(t, options...)
	check(t, s.waitUntilReady())
	check(t, s.exec(grantAll))
	return s.url(s.createDatabase(t))
}
