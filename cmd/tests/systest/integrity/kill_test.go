package integrity

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// trackedImage is the expected state of an image. If unsure is true, the last request had no
// response.
type trackedImage struct {
	id      string
	data    []byte
	status  string // queued, active or deleted
	unsure  bool
	working bool // a client uses the image
}

// workload sends requests to a node until it is killed. It records all acknowledged changes.
type workload struct {
	t        *testing.T
	base     string
	rest     *http.Client
	inFlight atomic.Int32
	killed   atomic.Bool
	acked    atomic.Int32

	mu     sync.Mutex
	images []*trackedImage
}

// ask sends a request. It returns 0 without a response.
func (c *workload) ask(ctx context.Context, method, path string, body []byte, kind string) (int, []byte) {
	r, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		c.t.Error(err)
		return 0, nil
	}
	r.Header.Set("Content-Type", kind)
	c.inFlight.Add(1)
	defer c.inFlight.Add(-1)
	resp, err := c.rest.Do(r)
	if err != nil {
		return 0, nil
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, b
	}
	return resp.StatusCode, b
}

// pick returns an unused image with this status.
func (c *workload) pick(r *rand.Rand, status string) *trackedImage {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(c.images), func(v *trackedImage) bool { return v.working || v.unsure || v.status != status })
	if len(list) == 0 {
		return nil
	}
	v := list[r.IntN(len(list))]
	v.working = true
	return v
}

// recordResult updates the expected state after a request.
func (c *workload) recordResult(v *trackedImage, code, want int, status string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	v.working = false
	switch {
	case code == want:
		v.status = status
		c.acked.Add(1)
	case code == 0 && c.killed.Load():
		v.unsure = true
	default:
		c.t.Errorf("to make an image %s: status %d", status, code)
	}
}

func (c *workload) work(ctx context.Context, r *rand.Rand) {
	for !c.killed.Load() && ctx.Err() == nil {
		switch n := r.IntN(10); {
		case n < 2:
			c.create(ctx)
		case n < 6:
			c.upload(ctx, r)
		case n < 9:
			c.download(ctx, r)
		default:
			if v := c.pick(r, "active"); v != nil {
				code, _ := c.ask(ctx, "DELETE", "/v2/images/"+v.id, nil, "")
				c.recordResult(v, code, 204, "deleted")
			}
		}
	}
}

func (c *workload) create(ctx context.Context) {
	code, b := c.ask(ctx, "POST", "/v2/images", []byte(`{"disk_format": "raw", "container_format": "bare"}`), "application/json")
	var m struct{ ID string }
	if code != 201 || json.Unmarshal(b, &m) != nil {
		if !c.killed.Load() {
			c.t.Errorf("create: %d %s", code, b)
		}
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.images = append(c.images, &trackedImage{id: m.ID, status: "queued"})
}

func (c *workload) upload(ctx context.Context, r *rand.Rand) {
	v := c.pick(r, "queued")
	if v == nil {
		return
	}
	v.data = make([]byte, r.IntN(9<<20))
	if r.IntN(4) > 0 { // the other images contain zeros
		_, _ = rand.NewChaCha8([32]byte{byte(r.IntN(8))}).Read(v.data)
	}
	code, _ := c.ask(ctx, "PUT", "/v2/images/"+v.id+"/file", v.data, "application/octet-stream")
	c.recordResult(v, code, 204, "active")
}

func (c *workload) download(ctx context.Context, r *rand.Rand) {
	v := c.pick(r, "active")
	if v == nil {
		return
	}
	code, b := c.ask(ctx, "GET", "/v2/images/"+v.id+"/file", nil, "")
	c.mu.Lock()
	defer c.mu.Unlock()
	v.working = false
	switch {
	case code == 0 && c.killed.Load():
	case len(v.data) == 0 && code == 204:
	case code != 200 || !bytes.Equal(b, v.data):
		c.t.Errorf("download: %d, %d bytes of %d", code, len(b), len(v.data))
	}
}

// check compares all images with their expected states. After a request without a response,
// the image has the old or the new state.
func (c *workload) check(ctx context.Context) {
	for _, v := range c.images {
		code, b := c.ask(ctx, "GET", "/v2/images/"+v.id, nil, "")
		var m struct {
			Status string
			Size   int64
		}
		switch code {
		case 200:
			if err := json.Unmarshal(b, &m); err != nil {
				c.t.Error(err)
			}
		case 404:
			m.Status = "deleted"
		}
		allowed := []string{v.status}
		switch {
		case v.unsure && v.status == "queued":
			allowed = []string{"queued", "saving", "active"}
		case v.unsure:
			allowed = append(allowed, "deleted")
		}
		if !slices.Contains(allowed, m.Status) {
			c.t.Errorf("image %s is %s (%d), want one of %v", v.id, m.Status, code, allowed)
			continue
		}
		if v.status, v.unsure = m.Status, m.Status == "saving"; v.unsure {
			v.status = "queued" // until the reaper has reset the image
		}
		if v.status != "active" {
			continue
		}
		if code, b := c.ask(ctx, "GET", "/v2/images/"+v.id+"/file", nil, ""); m.Size != int64(len(v.data)) || !bytes.Equal(b, v.data) {
			c.t.Errorf("image %s: %d, %d bytes of %d", v.id, code, len(b), len(v.data))
		}
	}
}

// listKnownFiles returns the files of images, and the files of uploads that the reaper has
// not removed yet.
func listKnownFiles(t *testing.T, db string) (locations, attempts map[string]bool) {
	t.Helper()
	d, err := sql.Open("sqlite", (&url.URL{Scheme: "file", Opaque: db, RawQuery: "_pragma=busy_timeout(5000)"}).String())
	testkit.Must(t, err)
	defer d.Close()
	read := func(query string) map[string]bool {
		rows, err := d.QueryContext(t.Context(), query)
		testkit.Must(t, err)
		defer rows.Close()
		found := map[string]bool{}
		for rows.Next() {
			var at string
			testkit.Must(t, rows.Scan(&at))
			found[filepath.Base(at)] = true
		}
		testkit.Must(t, rows.Err())
		return found
	}
	const unfinished = " FROM glimpse_uploads u LEFT JOIN images i ON i.id = u.image_id LEFT JOIN glimpse_names n ON n.token = u.token" +
		" WHERE (u.state IN ('live', 'failed') OR u.state = 'done' AND i.deleted = 1)"
	// An upload that has claimed Glance's name can have its file under either name.
	return read("SELECT value FROM image_locations WHERE deleted = 0"),
		read("SELECT u.locator" + unfinished + " UNION SELECT n.locator" + unfinished + " AND n.state = 'claimed'")
}

// checkFolder compares the folder of the store with the database. With strict, the reaper
// must have removed all unfinished uploads.
func checkFolder(t *testing.T, n *testenv.Node, strict bool) {
	t.Helper()
	locations, attempts := listKnownFiles(t, filepath.Join(n.Dir, "registry.db"))
	entries, err := os.ReadDir(filepath.Join(n.Dir, "images"))
	testkit.Must(t, err)
	files := map[string]bool{}
	for _, e := range entries {
		if e.Name() == nodetest.FolderMarker {
			continue
		}
		name, half := strings.CutPrefix(e.Name(), ".glimpse-upload-")
		if half {
			name = name[:strings.LastIndex(name, "-")]
		}
		files[e.Name()] = true
		if !half && locations[name] || !strict && attempts[name] {
			continue
		}
		t.Errorf("file %s: no image has it, and no upload that the reaper will look at", e.Name())
	}
	for name := range locations {
		if !files[name] {
			t.Errorf("file %s of an image is missing", name)
		}
	}
}

// A node is killed at random moments of uploads, downloads and deletions.
func TestKilledNodeLosesNoAcknowledgedData(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "stores.main.cache=on", "cache.memory.size=64MiB")
	c := &workload{t: t, base: "http://" + n.API, rest: &http.Client{}}
	seed := testkit.Seed(t)
	r := rand.New(rand.NewPCG(seed, 0))
	hits, all := 0, nodetest.Repetitions(20, 200)
	for i := range all {
		c.killed.Store(false)
		before := c.acked.Load()
		var wg sync.WaitGroup
		for range 4 {
			own := rand.New(rand.NewPCG(r.Uint64(), 0))
			wg.Go(func() { c.work(t.Context(), own) })
		}
		if i%4 == 0 { // also a slow machine acknowledges something
			testkit.WaitUntil(t, "an acknowledged upload or delete", func() bool { return c.acked.Load() > before })
		}
		moment := time.NewTimer(time.Duration(r.IntN(250)) * time.Millisecond)
		<-moment.C
		c.killed.Store(true)
		if c.inFlight.Load() > 0 {
			hits++
		}
		n.Kill()
		wg.Wait()
		c.rest.CloseIdleConnections()
		n.Start()
		c.check(t.Context())
		checkFolder(t, n, false)
		if t.Failed() {
			break
		}
	}
	t.Logf("seed %d: %d of %d kills hit while something was in flight; %d uploads and deletes were acknowledged", seed, hits, all, c.acked.Load())
	if hits == 0 || c.acked.Load() == 0 {
		t.Error("no kill hit, or nothing was acknowledged")
	}
	if os.Getenv("GLIMPSE_LONG") != "" {
		waitForReaper(t, n, c)
	}
}

// waitForReaper ends all leases and waits for the reaper, which runs within 30 seconds after
// a start.
func waitForReaper(t *testing.T, n *testenv.Node, c *workload) {
	t.Helper()
	n.Kill()
	d, err := sql.Open("sqlite", filepath.Join(n.Dir, "registry.db"))
	testkit.Must(t, err)
	_, err = d.ExecContext(t.Context(), "UPDATE glimpse_uploads SET lease_until = 0 WHERE state = 'live'")
	testkit.Must(t, err)
	testkit.Must(t, d.Close())
	n.Start()
	testkit.WaitUntil(t, "the reaper has removed all unfinished uploads", func() bool {
		db := nodetest.RegistryOf(t, n)
		defer db.Close()
		_, err := db.Exec("UPDATE glimpse_kept_objects SET complete_since = 1 WHERE complete_since > 0") // they would stay for days
		testkit.Must(t, err)
		_, attempts := listKnownFiles(t, filepath.Join(n.Dir, "registry.db"))
		return len(attempts) == 0
	})
	c.check(t.Context())
	checkFolder(t, n, true)
}

// "glimpse db sync" is killed at random moments. The next run completes the tables, and a
// node works with them.
func TestKilledMigrationIsRepeated(t *testing.T) {
	engines := map[string]func() string{
		"sqlite": func() string { return "sqlite:" + filepath.Join(t.TempDir(), "registry.db") },
	}
	if nodetest.Repetitions(0, 1) > 0 { // there, the lock of a killed process expires after 30 seconds
		engines["mariadb"] = func() string { return testenv.MariaDB(t) }
	}
	for name, fresh := range engines {
		t.Run(name, func(t *testing.T) {
			tries, all := 0, nodetest.Repetitions(6, 60)
			if name == "mariadb" {
				all = 6
			}
			seed := testkit.Seed(t)
			r := rand.New(rand.NewPCG(seed, 0))
			bin := testenv.Binary(t)
			sync := func(url string) []string {
				return []string{"db", "sync", "--set", "data_dir=" + t.TempDir(), "--set", "registry.url=" + url}
			}
			whole := 10 * time.Second // duration of a run without a kill
			for range 3 {
				began := time.Now()
				testenv.Run(t, nil, bin, sync(fresh())...)
				whole = min(whole, time.Since(began))
			}
			url := ""
			for hits := 0; hits < all; tries++ {
				if tries == 20*all {
					t.Fatalf("seed %d: %d of %d kills hit", seed, hits, tries)
				}
				url = fresh()
				cmd := exec.CommandContext(t.Context(), bin, sync(url)...)
				cmd.Env = testenv.Environ()
				testkit.Must(t, cmd.Start())
				moment := time.NewTimer(time.Duration(r.Int64N(int64(whole))))
				<-moment.C
				_ = cmd.Process.Kill() // the process may have ended already
				if cmd.Wait() == nil {
					continue
				}
				hits++
				for range 2 {
					testenv.Run(t, nil, bin, sync(url)...)
				}
			}
			n := testenv.Glimpse(t, "registry.url="+url)
			nodetest.On(t, n.API).Create("after", "raw")
			t.Logf("seed %d: %d of %d kills hit a run of %v", seed, all, tries, whole)
		})
	}
}
