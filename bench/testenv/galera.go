package testenv

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// wsrepProvider is the Galera library from Debian's package galera-4.
const wsrepProvider = "/usr/lib/galera/libgalera_smm.so"

// GaleraCluster is a real Galera cluster of three MariaDB servers.
type GaleraCluster struct{ nodes []*galeraNode }

type galeraNode struct {
	*sqlServer
	group, ist, sst string // addresses
}

// Galera returns the cluster of the test process. A test that kills a server must restart
// it.
var Galera = shared(newGalera)

// Database creates an empty database and returns its URL for each server. The database is
// deleted at the end of the test.
func (c *GaleraCluster) Database(t testing.TB) (dsns []string) {
	t.Helper()
	for _, n := range c.nodes { // on a busy machine, the servers can lose each other for a moment
		n.waitUntilSynced(t)
	}
	name := c.nodes[0].newDatabase(t)
	for _, n := range c.nodes {
		check(t, n.p.waitFor(func() error { return n.exec("USE " + name) }))
		dsns = append(dsns, n.url(name))
	}
	return dsns
}

// Kill simulates the crash of a server.
func (c *GaleraCluster) Kill(i int) { c.nodes[i].p.stop(syscall.SIGKILL) }

// Restart starts a killed server and waits until it is synchronized.
func (c *GaleraCluster) Restart(t testing.TB, i int) {
	t.Helper()
	c.start(t, i, c.group())
	c.nodes[i].waitUntilSynced(t)
}

// Pause simulates a server that hangs.
func (c *GaleraCluster) Pause(i int) { _ = c.nodes[i].p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume ends the pause of a server.
func (c *GaleraCluster) Resume(i int) { _ = c.nodes[i].p.cmd.Process.Signal(syscall.SIGCONT) }

func newGalera(t testing.TB) *GaleraCluster {
	Need(t, "rsync")
	NeedFile(t, wsrepProvider)
	c := &GaleraCluster{}
	for range 3 {
		c.nodes = append(c.nodes, &galeraNode{newMariaDBServer(t), FreeAddress(t), FreeAddress(t), FreeAddress(t)})
	}
	c.nodes[0].install(t)
	c.start(t, 0, "gcomm://")
	c.nodes[0].waitUntilSynced(t)
	check(t, c.nodes[0].exec(grantAll))
	for i, n := range c.nodes[1:] { // these get their data from the first one
		data := filepath.Join(n.dir, "data")
		check(t, os.Mkdir(data, 0o700))
		if who := serverAccount(t); who != nil {
			check(t, os.Chown(data, int(who.Uid), int(who.Gid)))
		}
		c.start(t, i+1, c.group())
	}
	for _, n := range c.nodes[1:] {
		n.waitUntilSynced(t)
	}
	return c
}

// group returns the address of the cluster.
func (c *GaleraCluster) group() string {
	var at []string
	for _, n := range c.nodes {
		at = append(at, n.group)
	}
	return "gcomm://" + strings.Join(at, ",")
}

func (c *GaleraCluster) start(t testing.TB, i int, group string) {
	t.Helper()
	n := c.nodes[i]
	n.sqlServer.start(
		t, "--binlog-format=ROW", "--innodb-autoinc-lock-mode=2", "--innodb-doublewrite=0",
		"--wsrep-on=ON", "--wsrep-provider="+wsrepProvider, "--wsrep-cluster-name=glimpse", "--wsrep-node-name=n"+strconv.Itoa(i+1),
		"--wsrep-node-address=127.0.0.1", fmt.Sprint("--wsrep-node-incoming-address=127.0.0.1:", n.port), "--wsrep-slave-threads=2",
		"--wsrep-sst-method=rsync", "--wsrep-sst-receive-address="+n.sst, "--wsrep-cluster-address="+group,
		fmt.Sprintf("--wsrep-provider-options=gmcast.listen_addr=tcp://%s;ist.recv_addr=%s;gcache.size=32M;"+
			"evs.keepalive_period=PT0.5S;evs.suspect_timeout=PT2S;evs.inactive_timeout=PT4S;evs.inactive_check_period=PT0.5S;evs.install_timeout=PT4S;base_dir=%s",
			n.group, n.ist, filepath.Join(n.dir, "data")),
	)
}

func (n *galeraNode) waitUntilSynced(t testing.TB) {
	t.Helper()
	check(t, n.p.waitFor(func() error {
		db, err := n.open()
		if err != nil {
			return err
		}
		defer db.Close()
		var name, state string
		err = db.QueryRow("SHOW STATUS LIKE 'wsrep_local_state_comment'").Scan(&name, &state)
		if err == nil && state != "Synced" {
			err = fmt.Errorf("the state of the server is %q", state)
		}
		return err
	}))
}
