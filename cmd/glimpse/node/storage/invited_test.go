package storage

import (
	"os"
	"path/filepath"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/sqltest"
)

func TestEachInvitationKeepsItsFirstUser(t *testing.T) {
	file := filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, os.WriteFile(file, nil, 0o600)) // a database without tables
	c := config.Default()
	c.Registry.URL = secret.Text("sqlite:" + file)
	for _, use := range []struct{ serial, user, first string }{{"1", "a", "a"}, {"1", "b", "a"}, {"2", "b", "b"}} {
		if first, err := RecordInvitation(t.Context(), c, use.serial, use.user); err != nil || first != use.first {
			t.Errorf("%+v: %q, %v", use, first, err)
		}
	}
}
