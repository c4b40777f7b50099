//go:build servers

package engine_test

import (
	"testing"

	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/sqltest"
)

func TestCheckAccessNamesLimitOfFullServer(t *testing.T) {
	dbtest.RunOnServers(t, testCheckAccessNamesLimitOfFullServer)
}

func testCheckAccessNamesLimitOfFullServer(t *testing.T, url string) {
	dsn, _ := dbtest.LimitedServer(t, url, 1)
	db := sqltest.Open(t, sqlstore.Config{URL: dsn})
	only, err := db.Pool.Conn(t.Context())
	testkit.Must(t, err)
	defer only.Close()
	if a, err := db.CheckAccess(t.Context(), true); err != nil || !a.Full || a.LimitName != "max_user_connections" {
		t.Errorf("%+v, %v", a, err)
	}
}
