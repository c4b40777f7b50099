//go:build servers

package faults

import (
	"database/sql"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// groupCloud is a node that reaches a replication group of MySQL through a load balancer.
type groupCloud struct {
	t         *testing.T
	group     *testenv.MySQLGroup
	dsns      []string
	balancer  *faulttest.Proxy
	node      *testenv.Node
	api       nodetest.API
	image     string
	imageFile string
}

// One group goes through all events, because its start takes long.
func TestNodeFollowsPrimaryOfReplicationGroup(t *testing.T) {
	t.Parallel()
	c := &groupCloud{t: t, group: testenv.StartMySQLGroup(t, testenv.SinglePrimary), imageFile: filepath.Join(t.TempDir(), "in")}
	c.dsns = c.group.Database(t)
	var dsn string
	c.balancer, dsn = faulttest.ProxyURL(t, c.dsns[0])
	dsn, _, _ = strings.Cut(dsn, "?") // with TLS
	c.node = testenv.Glimpse(t, "registry.url="+dsn, "stores.main.cache=on")
	c.api = nodetest.On(t, c.node.API)
	nodetest.WriteRandom(t, c.imageFile, 1<<20)
	c.image = c.api.Create("known", "raw")
	c.api.Upload(c.image, c.imageFile)

	c.switchOver()
	c.checkFormerPrimary()
	c.moveTo(1)

	acknowledged := c.api.Create("before the crash", "raw")
	c.group.Servers[1].Kill()
	primary := c.waitForPrimary(0, 2)
	c.moveTo(primary)
	c.api.Show(acknowledged)

	c.api.CheckDownload(c.image, c.imageFile)
	c.group.Servers[2-primary].Kill()
	c.checkWithoutQuorum()
}

func (c *groupCloud) address(server int) *url.URL {
	u, err := url.Parse(c.dsns[server])
	testkit.Must(c.t, err)
	return u
}

func (c *groupCloud) connect(server int) *sql.DB {
	u := c.address(server)
	db, err := sql.Open("mysql", u.User.String()+"@tcp("+u.Host+")"+u.Path)
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { db.Close() })
	return db
}

// switchOver keeps a transaction of another program open. The server refuses all new ones until it ends.
func (c *groupCloud) switchOver() {
	other, err := c.connect(0).Begin()
	testkit.Must(c.t, err)
	testkit.Must(c.t, other.QueryRow("SELECT COUNT(*) FROM images").Scan(new(int)))
	refusal := make(chan int, 1)
	go func() {
		defer other.Rollback()
		code := http.StatusOK
		for ; code == http.StatusOK && c.t.Context().Err() == nil; time.Sleep(20 * time.Millisecond) {
			code = 0
			if resp, err := http.Get(c.api.Base + "/v2/images"); err == nil {
				code = resp.StatusCode
				resp.Body.Close()
			}
		}
		refusal <- code
	}()
	c.group.SwitchTo(c.t, 1)
	if code := <-refusal; code != http.StatusServiceUnavailable {
		c.t.Errorf("a list during the switchover: %d", code)
	}
}

func (c *groupCloud) tryToCreate() (code int, body string) {
	return c.api.Text("POST", "/v2/images", "{}", "Content-Type", "application/json")
}

func (c *groupCloud) checkFormerPrimary() {
	t := c.t
	waitForProblem(t, c.node, "the database server is read-only")
	out, _ := nodetest.RunOnNode(t, c.node, "top --once")
	if !strings.Contains(out, "BAD The node can't change images") {
		t.Errorf("top: %s", out)
	}
	if code, body := c.tryToCreate(); code != 503 || !strings.Contains(body, "read-only") {
		t.Errorf("a write on the former primary: %d %s", code, body)
	}
	// The images of a Glance have no pin before their first download.
	const ofGlance = "4a5f2c1e-0000-4000-8000-000000000001"
	const columns = "size, checksum, status, visibility, disk_format, container_format, min_disk, min_ram, created_at, deleted"
	primary := c.connect(1)
	for _, statement := range []string{
		"INSERT INTO images (id, " + columns + ") SELECT ?, " + columns + " FROM images",
		"INSERT INTO image_locations (image_id, value, meta_data, created_at, deleted) SELECT ?, value, meta_data, created_at, 0 FROM image_locations",
	} {
		_, err := primary.Exec(statement, ofGlance)
		testkit.Must(t, err)
	}
	c.api.CheckDownload(ofGlance, c.imageFile)
	c.api.CheckDownload(c.image, c.imageFile)
	if code, body := nodetest.On(t, c.node.Ops).Text("GET", "/readyz", ""); code != 200 ||
		!strings.Contains(body, "read-only") {
		t.Errorf("ready: %d %s", code, body)
	}
	for _, command := range []string{
		"db version", "db check", "db backup " + filepath.Join(t.TempDir(), "backup"), "store list", "store check", "store verify main", "store keep",
		"cache list", "service list", "serve --check",
	} {
		if out, ok := nodetest.RunOnNode(t, c.node, command); !ok {
			t.Errorf("%s: %s", command, out)
		}
	}
	if out, ok := nodetest.RunOnNode(t, c.node, "db purge"); ok || !strings.Contains(out, "read-only") || strings.Contains(out, "db sync") {
		t.Errorf("db purge: %s", out)
	}
}

// moveTo changes only the new connections of the load balancer.
func (c *groupCloud) moveTo(server int) {
	c.balancer.Redirect(c.address(server).Host)
	testkit.WaitUntil(c.t, "writes work again", func() bool {
		code, body := c.tryToCreate()
		if code != 201 && code != 503 {
			c.t.Fatalf("a write: %d %s", code, body)
		}
		return code == 201
	})
	waitForProblem(c.t, c.node, "")
}

func (c *groupCloud) waitForPrimary(candidates ...int) (primary int) {
	testkit.WaitUntil(c.t, "the group has a new primary", func() bool {
		for _, primary = range candidates {
			if c.group.Servers[primary].Number(c.t, "SELECT @@read_only") == 0 {
				return true
			}
		}
		return false
	})
	return primary
}

func (c *groupCloud) checkWithoutQuorum() {
	t := c.t
	waitForProblem(t, c.node, "no quorum")
	testkit.WaitUntil(t, "the node serves a known record as outdated", func() bool {
		resp := c.api.Do("GET", "/v2/images/"+c.image, nil)
		defer resp.Body.Close()
		return resp.StatusCode == 200 && strings.HasPrefix(resp.Header.Get("Warning"), "110 ")
	})
	c.api.CheckDownload(c.image, c.imageFile)
	if code, body := c.tryToCreate(); code != 503 {
		t.Errorf("a write without a quorum: %d %s", code, body)
	}
	if out, ok := nodetest.RunOnNode(t, c.node, "db check"); ok || strings.Contains(out, "db sync") {
		t.Errorf("db check: %s", out)
	}
}

// waitForProblem waits until the page has exactly one problem, with this text. "": it has none.
func waitForProblem(t *testing.T, n *testenv.Node, text string) (r nodetest.StatusReport) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the problems are %+v", r.Problems)
		}
	}()
	testkit.WaitUntil(t, fmt.Sprintf("the only problem is %q", text), func() bool {
		if r = nodetest.ReadStatus(t, n); text == "" {
			return len(r.Problems) == 0
		}
		return len(r.Problems) == 1 && strings.Contains(r.Problems[0].Text, text)
	})
	return r
}
