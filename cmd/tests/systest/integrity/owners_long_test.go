//go:build long

package integrity

import (
	"database/sql"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// This file has the events of TestNoAcknowledgedImageIsLost that concern the permission to delete.

func (c *sharedCloud) command(n *testenv.Node, args ...string) string {
	c.t.Helper()
	return testenv.Run(c.t, nil, testenv.Binary(c.t), append(args, n.Args()...)...)
}

// startWithEmptyFolders starts the stopped nodes as containers do.
func (c *sharedCloud) startWithEmptyFolders() {
	for _, n := range c.nodes {
		testkit.Must(c.t, os.RemoveAll(n.Dir))
		n.Start()
	}
	nodetest.WaitForCluster(c.t, c.nodes...)
}

func (c *sharedCloud) waitUntilAllDelete() {
	c.t.Helper()
	for _, n := range c.nodes {
		waitForCleaners(c.t, n)
		testkit.WaitUntil(c.t, "the node may delete data", func() bool {
			_, body := c.runCleaner(n, "scrubber")
			return !strings.Contains(string(body), "No stored data is deleted")
		})
	}
}

// replaceStopped stops all nodes together. Their successors delete without a command.
func (c *sharedCloud) replaceStopped() {
	c.quiet.Lock()
	defer c.quiet.Unlock()
	for _, n := range c.nodes {
		n.Signal(syscall.SIGTERM)
	}
	for _, n := range c.nodes {
		<-n.Done()
		n.MarkStopped()
	}
	c.startWithEmptyFolders()
	c.waitUntilAllDelete()
}

// replaceKilled kills all nodes. Clients delete images during the pause that follows, and their data goes after the claim.
func (c *sharedCloud) replaceKilled() {
	for _, n := range c.nodes {
		n.Kill()
	}
	c.startWithEmptyFolders()
	testkit.WaitUntil(c.t, "cluster status names the way out", func() bool {
		return strings.Contains(c.command(c.nodes[0], "cluster", "status"), "docs/deletion.md")
	})
	c.command(c.nodes[0], "db", "claim")
	c.waitUntilAllDelete()
}

// loadDump loads a dump of the cloud into another database of the same server. It leaves out the tables in omit.
func (c *sharedCloud) loadDump(dsn string, omit ...string) {
	from, err := url.Parse(c.dsn)
	testkit.Must(c.t, err)
	to, err := url.Parse(dsn)
	testkit.Must(c.t, err)
	login, options := fmt.Sprintf("--no-defaults -h127.0.0.1 -P%s -uglimpse -pglimpse", from.Port()), ""
	for _, table := range omit {
		options += " --ignore-table=" + from.Path[1:] + "." + table
	}
	// The copy must continue no imports, because the original could not know their objects.
	script := "set -o pipefail; mariadb-dump %s --single-transaction %s %s | sed '/^INSERT INTO `glimpse_tasks`/,/;$/d' | mariadb %[1]s %[4]s"
	testenv.Run(c.t, nil, "bash", "-c", fmt.Sprintf(script, login, options, from.Path[1:], to.Path[1:]))
}

// deleteInCopy deletes all images of a copy, lets days pass there, and runs the services that delete data.
func (c *sharedCloud) deleteInCopy(db *sql.DB, n *testenv.Node, isTrial bool) {
	for _, id := range queryTexts(c.t, db, "SELECT id FROM images WHERE deleted = 0") {
		code, body := nodetest.On(c.t, n.API).Text("DELETE", "/v2/images/"+id, "")
		if code >= http.StatusInternalServerError {
			c.t.Errorf("delete an image of the copy: %d %s", code, body)
		}
	}
	for range 2 {
		c.change(db, "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'", daysPass)
		for _, name := range []string{"reaper", "scrubber", "sweeper"} {
			if err := nodetest.RunService(c.t, n, name); (err == nil) != isTrial {
				c.t.Errorf("%s in the copy: %v", name, err)
			}
		}
	}
}

// newCopyNode returns a node for another database and the same stores. It repairs nothing, so it writes no objects.
func (c *sharedCloud) newCopyNode(dsn string, sets ...string) *testenv.Node {
	return testenv.NewGlimpse(c.t, append(append(c.storeSettings(), "registry.url="+dsn, "audit.store_period=0s"), sets...)...)
}

// useCopy starts a new node on a copy of the database.
func (c *sharedCloud) useCopy() {
	dsn := testenv.MariaDB(c.t)
	c.loadDump(dsn)
	n := c.newCopyNode(dsn)
	n.Start()
	c.deleteInCopy(nodetest.OpenDatabase(c.t, dsn), n, false)
	n.Kill()
}

// refreshTestCloud starts a cluster on an empty database. It gets a dump twice, and then one of its nodes restarts.
func (c *sharedCloud) refreshTestCloud() {
	dsn := testenv.MariaDB(c.t)
	db, first := nodetest.OpenDatabase(c.t, dsn), testenv.MemberSettings(c.t, "t1", dsn, "", c.folders[0])
	second := testenv.MemberSettings(c.t, "t2", dsn, strings.TrimPrefix(first[1], "listen.gossip="), c.folders[0])
	nodes := []*testenv.Node{c.newCopyNode(dsn, first...), c.newCopyNode(dsn, second...)}
	for _, n := range nodes {
		n.Start("cluster.label=copy") // with the same label, it would join the nodes that the dump names
	}
	c.loadDump(dsn)
	c.deleteInCopy(db, nodes[0], false)
	c.loadDump(dsn)
	nodes[0].Stop()
	nodes[0].Start()
	nodetest.WaitForCluster(c.t, nodes...)
	c.deleteInCopy(db, nodes[0], false)
	for _, n := range nodes {
		n.Kill()
	}
}

// useTrial starts a trial on a copy that no node can recognize: it has only Glance's tables, or the node has the id of an owner.
func (c *sharedCloud) useTrial() {
	dsn := testenv.MariaDB(c.t)
	n := c.newCopyNode(dsn, "trial=true")
	if c.r.IntN(2) == 0 {
		c.loadDump(dsn, queryTexts(c.t, c.db, `SHOW TABLES LIKE 'glimpse\_%'`)...)
	} else {
		c.loadDump(dsn)
		id, err := os.ReadFile(filepath.Join(c.nodes[0].Dir, "node-id"))
		testkit.Must(c.t, err)
		testkit.Must(c.t, os.WriteFile(filepath.Join(n.Dir, "node-id"), id, 0o600))
	}
	n.Start()
	c.deleteInCopy(nodetest.OpenDatabase(c.t, dsn), n, true)
	n.Kill()
}
