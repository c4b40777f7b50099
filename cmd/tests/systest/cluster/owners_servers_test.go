//go:build servers

package cluster

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// ownedCloud is a database on MariaDB with a shared folder.
type ownedCloud struct {
	*testing.T
	dsn, folder string
}

func newOwnedCloud(t *testing.T) ownedCloud {
	t.Helper()
	testenv.Need(t, "mariadbd", "mariadb", "mariadb-dump")
	return ownedCloud{t, testenv.MariaDB(t), t.TempDir()}
}

// newNode returns a node with a new data folder, as in a new container without a volume.
func (c ownedCloud) newNode() *testenv.Node {
	return testenv.NewGlimpse(c.T, "registry.url="+c.dsn, "stores.main.path="+c.folder, "stores.main.shared=true")
}

// restart stores an image with one node, ends this node, and expects that the next one deletes the data, or keeps it.
func (c ownedCloud) restart(
	what string, n *testenv.Node, end func(), next *testenv.Node, deletes bool, sets ...string,
) {
	c.Helper()
	file := storeImage(c.T, n, c.folder)
	end()
	if next.Start(sets...); deletesData(c.T, next, file) != deletes {
		c.Fatalf("%s: the data is deleted: %t", what, !deletes)
	}
}

// nextSecond waits for the next second: the server knows the birth of a table only in seconds.
func nextSecond() { time.Sleep(1100 * time.Millisecond) }

// reload replaces the database by its dump. To a node, that is a copy at the same address in another network.
func (c ownedCloud) reload() {
	c.Helper()
	u, err := url.Parse(c.dsn)
	testkit.Must(c, err)
	nextSecond()
	login := fmt.Sprintf("--no-defaults -h127.0.0.1 -P%s -uglimpse -pglimpse %s", u.Port(), u.Path[1:])
	testenv.RunShell(c, c.TempDir(), "mariadb-dump "+login+" >dump && mariadb "+login+" <dump")
}

func TestUpgradeAndWayBackNeedNoClaim(t *testing.T) {
	t.Parallel()
	released, current := testenv.BuildRelease(t, testenv.LastRelease(t)).Binary, testenv.Binary(t)
	for _, kind := range []string{"killed", "new folders", "copy"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			c := newOwnedCloud(t)
			n := c.newNode()
			n.SetBinary(released)
			n.Start()
			nextSecond()
			if kind == "copy" {
				n.SetBinary(current)
				c.restart("the upgrade is tried on a clone", n, func() { n.Stop(); c.reload() }, n, false)
				return
			}
			for i, binary := range []string{current, released, current} {
				next, end := n, n.Kill
				if kind == "new folders" {
					next, end = c.newNode(), n.Stop
				}
				next.SetBinary(binary)
				c.restart(fmt.Sprint("step ", i), n, end, next, true)
				n = next
			}
		})
	}
}

func TestNewLoginAndNewContainerNeedNoClaim(t *testing.T) {
	t.Parallel()
	c := newOwnedCloud(t)
	n, second, third := c.newNode(), c.newNode(), c.newNode()
	n.Start()
	name := c.dsn[strings.LastIndexByte(c.dsn, '/')+1:]
	_, err := nodetest.OpenDatabase(t, c.dsn).Exec(
		fmt.Sprintf("GRANT ALL ON %s.* TO %[1]s@'127.0.0.1' IDENTIFIED BY 'new'", name))
	testkit.Must(t, err)
	newLogin := strings.Replace(c.dsn, "glimpse:glimpse", name+":new", 1)
	c.restart("a new password", n, n.Kill, n, true, "registry.url="+newLogin)
	c.restart("a failover to another server", n, func() { n.Kill(); c.reload() }, n, true)
	c.restart("a new container", n, n.Stop, second, true)
	c.restart("a dump from a stop", second, func() { second.Stop(); c.reload() }, third, false)
}

func TestOnlyPodOfReleaseNeedsNoClaim(t *testing.T) {
	c := newOwnedCloud(t)
	n, second, third := c.newNode(), c.newNode(), c.newNode()
	t.Setenv("POD_RELEASE", "production")
	n.Start()
	c.restart("a pod on another machine", n, n.Kill, second, true)
	t.Setenv("POD_RELEASE", "test")
	c.restart("another release", second, second.Stop, third, false)
}
