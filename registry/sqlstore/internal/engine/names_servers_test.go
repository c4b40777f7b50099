//go:build servers

package engine_test

import (
	"net"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/dial"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

func TestDatabaseIsNotBlamedForNameServers(t *testing.T) {
	url := strings.Replace(testenv.MariaDB(t), "127.0.0.1", testkit.ID(t)+".test.", 1)
	dns := testenv.FakeDNS(t, net.IPv4(127, 0, 0, 1))
	dns.BeforeQuery(func() error { time.Sleep(3500 * time.Millisecond); return nil }) // longer than silentTicks
	db := sqltest.Open(t, sqlstore.Config{URL: url})
	db.Pool.SetMaxIdleConns(0)
	testkit.Must(t, db.Pool.Probe(t.Context()))
	dns.BeforeQuery(func() error { return nil })
	dns.SetAddresses()
	testkit.WaitUntil(t, "the name is the fault", func() bool { return db.Pool.Fault() == dial.NoName })
	dns.SetAddresses(net.IPv4(127, 0, 0, 1))
	testkit.WaitUntil(t, "the pool works", func() bool { return db.Ping(t.Context()) == nil })
}
