//go:build servers

package engine_test

import (
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func TestHeldPoolSendsNothingUntilItIsAdmitted(t *testing.T) {
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t), Held: true})
	if probe, ping := db.Pool.Probe(t.Context()), db.Ping(t.Context()); probe == nil || !sqlstore.IsAbsent(ping) {
		t.Errorf("probe: %v; ping: %v", probe, ping)
	}
	db.Admit("node")
	testkit.WaitUntil(t, "the pool works", func() bool { return db.Ping(t.Context()) == nil })
}
