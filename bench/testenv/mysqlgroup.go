package testenv

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
)

// GroupMode says which servers of a replication group accept writes.
type GroupMode bool

// The modes of a group. With a single primary, server 0 is the first one.
const (
	SinglePrimary    GroupMode = false
	SeveralPrimaries GroupMode = true
)

// MySQLGroup is a real replication group of three MySQL servers, the core of InnoDB Cluster.
type MySQLGroup struct{ Servers []*MySQLServer }

const joinGroup = "START GROUP_REPLICATION USER = 'glimpse', PASSWORD = 'glimpse'"

// StartMySQLGroup starts a group for one test. args are further options of mysqld.
func StartMySQLGroup(t testing.TB, mode GroupMode, args ...string) *MySQLGroup {
	t.Helper()
	addresses := []string{FreeAddress(t), FreeAddress(t), FreeAddress(t)}
	if mode == SeveralPrimaries {
		args = append(slices.Clone(args), "--group-replication-single-primary-mode=OFF", "--group-replication-enforce-update-everywhere-checks=ON")
	}
	g := &MySQLGroup{}
	for i, address := range addresses {
		g.Servers = append(g.Servers, launchMySQL(t, append([]string{
			fmt.Sprint("--server-id=", i+1), "--gtid-mode=ON", "--enforce-gtid-consistency=ON", "--report-host=127.0.0.1",
			"--plugin-load-add=group_replication.so", "--group-replication-group-name=aaaaaaaa-aaaa-aaaa-aaaa-aaaaaaaaaaaa",
			"--group-replication-start-on-boot=OFF", "--group-replication-local-address=" + address,
			"--group-replication-group-seeds=" + strings.Join(addresses, ","), "--group-replication-ip-allowlist=127.0.0.1",
			"--group-replication-message-cache-size=128M", "--group-replication-recovery-get-public-key=ON",
			"--group-replication-member-expel-timeout=0",
		}, args...)...))
	}
	for _, s := range g.Servers {
		check(t, s.server.waitUntilReady())
	}
	g.Servers[0].Exec(t, "SET GLOBAL group_replication_bootstrap_group = ON", joinGroup, "SET GLOBAL group_replication_bootstrap_group = OFF")
	var joins sync.WaitGroup
	errs := make([]error, len(g.Servers))
	for i, s := range g.Servers[1:] {
		joins.Go(func() { errs[i] = s.join() })
	}
	joins.Wait()
	check(t, errors.Join(errs...))
	return g
}

// join repeats the attempt, because a group refuses a server while its members change.
func (s *MySQLServer) join() error {
	if err := s.server.p.waitFor(func() error { return s.server.exec(joinGroup) }); err != nil {
		return err
	}
	return s.waitForRow("SELECT 1 FROM performance_schema.replication_group_members WHERE member_id = @@server_uuid AND member_state = 'ONLINE'")
}

// waitForRow waits until a query has a result.
func (s *MySQLServer) waitForRow(query string) error {
	return s.server.p.waitFor(func() error {
		_, err := s.server.value(query)
		return err
	})
}

// Database creates an empty database through server 0, and returns its URL for each server.
func (g *MySQLGroup) Database(t testing.TB) (dsns []string) {
	t.Helper()
	name := g.Servers[0].server.createDatabase(t)
	for _, s := range g.Servers {
		check(t, s.waitForRow("SELECT 1 FROM information_schema.schemata WHERE schema_name = '"+name+"'"))
		dsns = append(dsns, s.server.url(name))
	}
	return dsns
}

// SwitchTo makes a server the primary, as an operator does before maintenance. The former primary refuses new transactions, and
// waits for the open ones.
func (g *MySQLGroup) SwitchTo(t testing.TB, i int) {
	t.Helper()
	s := g.Servers[i].server
	id, err := s.value("SELECT @@server_uuid")
	check(t, err)
	_, err = s.value("SELECT group_replication_set_as_primary('" + id + "', 3600)")
	check(t, err)
}
