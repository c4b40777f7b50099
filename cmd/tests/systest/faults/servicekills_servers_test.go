//go:build servers

package faults

import (
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// killCluster is a cluster of two nodes. The first one is killed during the runs of its services.
type killCluster struct {
	t             *testing.T
	victim, other *testenv.Node
	wire          *faulttest.Proxy // between the victim and the database
	db            *sql.DB
	images        string            // folder of the store
	files         map[string]string // contents of the images that must stay, by id
	id            string            // the image for the current service
}

// killedServices contains work for services that use the database. The victim dies when it is about
// to send the text to the database, so that an earlier part of the run has taken effect.
var killedServices = []struct {
	name, text string
	prepare    func(*killCluster)
	isDone     func(*killCluster) bool
}{
	{"reaper", "SET state = 'clean'", (*killCluster).interruptUpload, func(c *killCluster) bool {
		return c.count("SELECT COUNT(*) FROM glimpse_uploads WHERE state IN ('live', 'failed')") == 0 && nodetest.On(c.t, c.other.API).Show(c.id)["status"] == "queued"
	}},
	{"scrubber", "l.status = 'pending_delete')", (*killCluster).deleteImage, func(c *killCluster) bool {
		return c.count("SELECT COUNT(*) FROM images WHERE status = 'pending_delete'") == 0
	}},
	{"purger", "DELETE FROM glimpse_", func(c *killCluster) {
		c.deleteImage()
		testkit.Must(c.t, nodetest.RunService(c.t, c.other, "scrubber"))
		c.exec("UPDATE images SET deleted_at = '2020-01-01 00:00:00' WHERE deleted = 1")
	}, func(c *killCluster) bool {
		return c.count("SELECT COUNT(*) FROM glimpse_image_version v JOIN images i ON i.id = v.image_id WHERE i.deleted = 1 AND i.deleted_at < '2021-01-01'") == 0
	}},
	{"cache-queue", "DELETE FROM glimpse_cache_queue", func(c *killCluster) {
		c.id = c.upload()
		if code, body := nodetest.On(c.t, c.other.API).Text("PUT", "/v2/cache/"+c.id, ""); code >= 300 {
			c.t.Fatal(code, body)
		}
	}, func(c *killCluster) bool {
		code, body := nodetest.On(c.t, c.other.API).Text("GET", "/v2/cache", "")
		return code == 200 && strings.Contains(body, `"queued_images":[]`) && strings.Contains(body, c.id)
	}},
	{"store-auditor", "UPDATE glimpse_location_audits SET audited", func(c *killCluster) {
		c.exec("UPDATE glimpse_location_audits SET audited = 0")
	}, func(c *killCluster) bool {
		return c.count("SELECT COUNT(*) FROM glimpse_location_audits WHERE audited = 0 OR claimed_until > 0") == 0
	}},
	{"sweeper", abandonedToken, (*killCluster).abandonObject, func(c *killCluster) bool { return true }}, // checkAll counts the files
}

// A node is killed in the middle of the run of each service. The other node completes the work, and
// the killed node continues after its restart. No image has lost a byte, and nothing is left behind.
func TestServicesContinueAfterNodeIsKilled(t *testing.T) {
	t.Parallel()
	draw := testkit.Rand(t)
	c := newKillCluster(t)
	for _, s := range killedServices {
		reached := c.wire.HangAt(s.text, 0)
		c.pauseOther(s.name, true)
		s.prepare(c)
		c.killDuring(reached, s.name)
		c.pauseOther(s.name, false)
		c.expireLeases()
		if err := nodetest.RunService(t, c.other, s.name); err != nil {
			t.Errorf("%s on the other node: %v", s.name, err)
		}
		testkit.WaitUntil(t, s.name+" has completed its work on the other node", func() bool { return s.isDone(c) })
		c.victim.Start()
		nodetest.WaitForServices(t, c.victim)
		if err := nodetest.RunService(t, c.victim, s.name); err != nil {
			t.Errorf("%s after the restart: %v", s.name, err)
		}
	}
	// All services run at the same time, and the node dies at any message.
	all := nodetest.WaitForServices(t, c.victim)
	for range nodetest.Repetitions(1, 40) {
		c.abandonObject()
		c.deleteImage()
		messages := draw.IntN(200)
		t.Logf("the node dies after %d messages", messages)
		c.killDuring(c.wire.HangAt("", messages), all...)
		c.expireLeases()
		c.victim.Start()
		nodetest.WaitForServices(t, c.victim)
	}
	for _, n := range []*testenv.Node{c.other, c.victim} {
		for _, name := range all { // the reaper also removes what the others have left to it
			if err := nodetest.RunService(t, n, name); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	c.checkAll()
}

func newKillCluster(t *testing.T) *killCluster {
	dsn := testenv.MariaDB(t)
	c := &killCluster{t: t, db: nodetest.OpenDatabase(t, dsn), images: t.TempDir(), files: map[string]string{}}
	var url string
	c.wire, url = faulttest.ProxyURL(t, dsn)
	more := []string{"stores.main.cache=on", "api.delayed_delete=true", "api.scrub_time=0s", "registry.max_staleness=1s"}
	other := testenv.MemberSettings(t, "other", dsn, "", c.images)
	c.other = testenv.Glimpse(t, append(other, more...)...)
	c.victim = testenv.Glimpse(t, append(testenv.MemberSettings(t, "victim", url, strings.TrimPrefix(other[1], "listen.gossip="), c.images), more...)...)
	nodetest.WaitForCluster(t, c.other, c.victim)
	nodetest.WaitForServices(t, c.other)
	nodetest.WaitForServices(t, c.victim)
	testkit.Must(t, nodetest.RunService(t, c.victim, "purger")) // the next run is due in an hour
	c.upload()
	testkit.Must(t, nodetest.RunService(t, c.other, "store-auditor")) // adds the image to its table
	return c
}

func (c *killCluster) exec(query string) {
	c.t.Helper()
	_, err := c.db.ExecContext(c.t.Context(), query)
	testkit.Must(c.t, err)
}

func (c *killCluster) count(query string) (n int) {
	c.t.Helper()
	testkit.Must(c.t, c.db.QueryRowContext(c.t.Context(), query).Scan(&n))
	return n
}

// pauseOther pauses a service of the other node, so that the victim finds the work. Services that run
// once per cluster are not due.
func (c *killCluster) pauseOther(name string, pause bool) {
	c.t.Helper()
	if name == "purger" {
		return
	}
	do := map[bool]string{true: "pause", false: "resume"}[pause]
	code, body := nodetest.On(c.t, c.other.Ops).Text("POST", "/services", fmt.Sprintf(`{"do": %q, "name": %q}`, do, name), "Content-Type", "application/json")
	if code != 200 {
		c.t.Fatal(name, code, body)
	}
}

// killDuring starts services on the victim and kills it when reached is closed.
func (c *killCluster) killDuring(reached <-chan struct{}, names ...string) {
	c.t.Helper()
	for _, name := range names {
		go func() { // without a response
			body := strings.NewReader(fmt.Sprintf(`{"do": "run", "name": %q}`, name))
			resp, err := nodetest.NoKeepAlive.Post("http://"+c.victim.Ops+"/services", "application/json", body)
			if err == nil {
				resp.Body.Close()
			}
		}()
	}
	select {
	case <-reached:
	case <-time.After(testenv.Limit):
		c.t.Fatalf("the run of %v has not reached the moment for the fault", names)
	}
	c.victim.Kill()
	c.wire.SetCut(true) // messages that the proxy holds back never reach the database
	c.wire.SetCut(false)
}

// expireLeases ends the leases of the victim, as if it had failed long ago.
func (c *killCluster) expireLeases() {
	c.t.Helper()
	for _, query := range []string{
		"UPDATE glimpse_services SET lease_until = 0", "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'",
		"UPDATE glimpse_cache_queue SET due = 0", "UPDATE glimpse_location_audits SET claimed_until = 0",
	} {
		c.exec(query)
	}
}

// upload creates an image that must stay.
func (c *killCluster) upload() (id string) {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "image")
	nodetest.WriteRandom(c.t, file, 5<<20)
	a := nodetest.On(c.t, c.other.API)
	id = a.Create("stays", "raw")
	a.Upload(id, file)
	c.files[id] = file
	return id
}

// deleteImage deletes an image that could be from a Glance: there is no row about its upload.
func (c *killCluster) deleteImage() {
	c.t.Helper()
	id := c.upload()
	c.exec("DELETE FROM glimpse_uploads WHERE image_id = '" + id + "'")
	delete(c.files, id)
	if code, body := nodetest.On(c.t, c.other.API).Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		c.t.Fatal(code, body)
	}
}

// interruptUpload kills the victim during an upload and starts it again.
func (c *killCluster) interruptUpload() {
	c.t.Helper()
	c.id = nodetest.On(c.t, c.other.API).Create("interrupted", "raw")
	before := nodetest.CountFiles(c.t, c.images)
	from, to := io.Pipe()
	r, err := http.NewRequestWithContext(c.t.Context(), "PUT", c.victim.URL("/v2/images/"+c.id+"/file"), from)
	testkit.Must(c.t, err)
	r.Header.Set("Content-Type", "application/octet-stream")
	go func() {
		if resp, err := nodetest.NoKeepAlive.Do(r); err == nil {
			resp.Body.Close()
		}
	}()
	go to.Write(make([]byte, 2<<20))
	testkit.WaitUntil(c.t, "the upload has written data", func() bool {
		return nodetest.CountFiles(c.t, c.images) > before
	})
	c.victim.Kill()
	to.Close()
	c.victim.Start()
	nodetest.WaitForServices(c.t, c.victim)
	c.expireLeases()
}

const abandonedToken = "0123456789abcdef0123456789abcdef"

// abandonObject creates the unfinished file of an upload whose rows were deleted.
func (c *killCluster) abandonObject() {
	c.t.Helper()
	file := filepath.Join(c.images, ".glimpse-upload-00000000-0000-4000-8000-000000000001-"+abandonedToken+"-0123456789abcdef")
	testkit.Must(c.t, os.WriteFile(file, []byte("part"), 0o600))
	old := time.Now().Add(-48 * time.Hour)
	testkit.Must(c.t, os.Chtimes(file, old, old))
}

// checkAll reads all images through both nodes, and searches for data that no image needs.
func (c *killCluster) checkAll() {
	c.t.Helper()
	for _, n := range []*testenv.Node{c.other, c.victim} {
		for id, file := range c.files {
			nodetest.On(c.t, n.API).CheckDownload(id, file)
		}
	}
	if n := nodetest.CountFiles(c.t, c.images); n != len(c.files) {
		entries, _ := os.ReadDir(c.images)
		c.t.Errorf("%d files are left of %d images: %v", n, len(c.files), entries)
	}
	if n := c.count("SELECT COUNT(*) FROM glimpse_uploads WHERE state IN ('live', 'failed')"); n > 0 {
		c.t.Errorf("%d uploads are left", n)
	}
	if out, err := testenv.TryRun(c.t, nil, testenv.Binary(c.t), append([]string{"db", "check"}, c.other.Args()...)...); err != nil {
		c.t.Errorf("%v %s", err, out)
	}
}
