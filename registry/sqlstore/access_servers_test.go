//go:build servers

package sqlstore

import (
	"testing"

	"glimpse/bench/testkit"
)

func TestCheckAccessNamesLimitOfFullServer(t *testing.T) {
	runOnServers(t, testCheckAccessNamesLimitOfFullServer)
}

func testCheckAccessNamesLimitOfFullServer(t *testing.T, url string) {
	dsn, _ := limitedServer(t, url, 1)
	db := openDB(t, Config{URL: dsn})
	only, err := db.pool.Conn(t.Context())
	testkit.Must(t, err)
	defer only.Close()
	if a, err := db.CheckAccess(t.Context(), true); err != nil || !a.Full || a.LimitName != "max_user_connections" {
		t.Errorf("%+v, %v", a, err)
	}
}
