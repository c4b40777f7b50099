//go:build long

package upstream

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// The same clients use a Glance directly and through three nodes, at the same time, while the Glance has trouble.
//
//   - A request that succeeds directly also succeeds through a node, with the same bytes.
//   - Each answer fits what the Glance has done.
//   - The nodes report the bytes that the Glance has sent to them.
//
// The seed chooses the order of the situations, their durations, the sizes of the images, and the nodes.
func TestNodesAreNeverWorseThanTheirGlance(t *testing.T) {
	testenv.TakeTurn(t)
	c := newGlanceComparison(t)
	situations := []struct {
		name string
		run  func(*glanceComparison)
	}{
		{"slow line", (*glanceComparison).slowLine},
		{"slow first byte", (*glanceComparison).slowFirstByte},
		{"busy", (*glanceComparison).busy},
		{"restart of the Glance", (*glanceComparison).restartGlance},
		{"restart of the nodes", func(c *glanceComparison) { c.restartNodes(false) }},
		{"restart without space", func(c *glanceComparison) { c.restartNodes(true) }},
		{"little space", func(c *glanceComparison) { defer c.leaveFree(c.between(100, 300) << 20)(); c.send()() }},
		{"no space", func(c *glanceComparison) { defer c.leaveFree(0)(); c.send()() }},
	}
	for _, i := range c.random.Perm(len(situations)) {
		t.Run(situations[i].name, func(t *testing.T) {
			c.t = t
			c.prepare()
			situations[i].run(c)
			c.checkBytes()
		})
	}
}

type glanceComparison struct {
	t           *testing.T
	random      *rand.Rand
	disk        string // of the Glance's store, and of the nodes
	token       string
	glance      *testenv.GlanceServer
	startGlance func()
	owner       faulttest.SickClient // prepares and inspects the images, on a line without faults
	// The lines have the same faults. The second one carries only the traffic of the nodes.
	direct, behind *faulttest.ThrottlingProxy
	nodes          []*testenv.Node

	warm, cold faulttest.SickImage
	requests   []twinRequest
	unreported int64 // the bytes that the nodes had not reported before this situation
	mayLose    int64 // bytes in connections that the situation cuts
}

// twinRequest has the direct request and the one through a node. isDone is nil for a request without an effect.
type twinRequest struct {
	name   string
	send   [2]func() error
	isDone [2]func() bool
}

func newGlanceComparison(t *testing.T) *glanceComparison {
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, k := testenv.MariaDB(t), testenv.Keystone(t)
	testenv.GlanceDB(t, dsn)
	c := &glanceComparison{
		t: t, random: testkit.Rand(t), disk: faulttest.MountSmallDisk(t, "1g"),
		token:  k.Token(t, "demo", "demopw", "demo"),
		direct: faulttest.NewThrottlingProxy(t), behind: faulttest.NewThrottlingProxy(t),
	}
	c.startGlance = func() {
		settings := fmt.Sprintf(testenv.GlanceWithKeystone, k.URL)
		c.glance = testenv.Glance(t, dsn, filepath.Join(c.disk, "store"), settings)
		c.owner = faulttest.SickClient{Name: "owner", Base: c.glance.URL(""), Client: http.DefaultClient}
		c.onLines(func(p *faulttest.ThrottlingProxy) { p.To.Store(&c.glance.Addr) })
	}
	c.startGlance()
	join := ""
	for i := range 3 {
		sets := testenv.MemberSettings(t, fmt.Sprint("n", i+1), "http://"+c.behind.Addr, join, t.TempDir())
		if join == "" {
			join = strings.TrimPrefix(sets[1], "listen.gossip=")
		}
		n := testenv.NewGlimpse(t, append(sets, "registry.outage_grace=15s")...)
		n.Dir = filepath.Join(c.disk, fmt.Sprint("n", i+1))
		testkit.Must(t, os.Mkdir(n.Dir, 0o700))
		n.Start()
		c.nodes = append(c.nodes, n)
	}
	nodetest.WaitForCluster(t, c.nodes...)
	return c
}

func (c *glanceComparison) between(least, most int64) int64 {
	return least + c.random.Int64N(most-least+1)
}

func (c *glanceComparison) onLines(fn func(*faulttest.ThrottlingProxy)) { fn(c.direct); fn(c.behind) }

func (c *glanceComparison) store(size int64) faulttest.SickImage {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(c.random.Uint32()), byte(c.random.Uint32())}).Read(data[512:])
	image, err := c.owner.Upload(c.t.Context(), c.token, "main", data)
	testkit.Must(c.t, err)
	return image
}

func (c *glanceComparison) ownerSees(path, text string) bool {
	body, err := c.owner.Call(c.t.Context(), c.token, "GET", path, nil)
	if !faulttest.HasStatus(err, 404) {
		testkit.Must(c.t, err)
	}
	return bytes.Contains(body, []byte(text))
}

// add adds a request. prepare runs once for the direct client, and once for the client of a node.
func (c *glanceComparison) add(
	name string, prepare func(faulttest.SickClient) (send func() error, isDone func() bool),
) {
	r, n := twinRequest{name: name}, c.nodes[c.random.IntN(len(c.nodes))]
	for i, address := range []string{c.direct.Addr, n.API} {
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		r.send[i], r.isDone[i] = prepare(faulttest.SickClient{Name: name, Base: "http://" + address, Client: client})
	}
	c.requests = append(c.requests, r)
}

// addRead adds a request whose response contains want.
func (c *glanceComparison) addRead(name, path string, want []byte, headers ...string) {
	c.add(name, func(client faulttest.SickClient) (func() error, func() bool) {
		return func() error {
			got, err := client.Call(c.t.Context(), c.token, "GET", path, nil, headers...)
			if err == nil && (!bytes.Contains(got, want) || strings.HasSuffix(path, "/file") && len(got) != len(want)) {
				c.t.Errorf("%s from %s has wrong content", name, client.Base)
			}
			return err
		}, nil
	})
}

func (c *glanceComparison) prepare() {
	c.requests, c.mayLose, c.unreported = nil, 0, c.behind.Sent.Load()-c.reported()
	c.warm, c.cold = c.store(c.between(1<<10, 6<<20)), c.store(c.between(13<<20, 24<<20))
	for _, n := range c.nodes {
		client := faulttest.SickClient{Name: "", Base: n.URL(""), Client: http.DefaultClient}
		testkit.Must(c.t, client.Download(c.t.Context(), c.token, c.warm))
	}
	c.addRead("list", "/v2/images?limit=1", []byte(`"images"`))
	c.addRead("record", "/v2/images/"+c.cold.ID, []byte(c.cold.ID))
	for i, image := range []faulttest.SickImage{c.warm, c.cold, c.cold, c.store(c.between(1<<10, 1<<20))} {
		c.addRead(fmt.Sprint("download ", i), "/v2/images/"+image.ID+"/file", image.Data)
	}
	from := c.between(0, 12<<20)
	to := c.between(from, int64(len(c.cold.Data))-2)
	byteRange := fmt.Sprintf("bytes=%d-%d", from, to)
	c.addRead("range", "/v2/images/"+c.cold.ID+"/file", c.cold.Data[from:to+1], "Range", byteRange)
	c.addRead("end", "/v2/images/"+c.cold.ID+"/file", c.cold.Data[to:], "Range", fmt.Sprintf("bytes=%d-", to))

	change := func(client faulttest.SickClient, method, path, mediaType string, body []byte) func() error {
		return func() error {
			_, err := client.Call(c.t.Context(), c.token, method, path, body, "Content-Type", mediaType)
			return err
		}
	}
	c.add("creation", func(client faulttest.SickClient) (func() error, func() bool) {
		name := fmt.Sprint("image", c.random.Uint64())
		return change(client, "POST", "/v2/images", "application/json", fmt.Appendf(nil, `{"name": %q}`, name)),
			func() bool { return c.ownerSees("/v2/images?name="+name, `"queued"`) }
	})
	c.add("deletion", func(client faulttest.SickClient) (func() error, func() bool) {
		path := "/v2/images/" + c.store(1<<10).ID
		return change(client, "DELETE", path, "application/json", nil),
			func() bool { return !c.ownerSees(path, `"id"`) }
	})
	data := testkit.Bytes(int(c.between(1<<20, 16<<20)))
	c.add("upload", func(client faulttest.SickClient) (func() error, func() bool) {
		path := "/v2/images/" + nodetest.On(c.t, c.glance.Addr).WithToken(c.token).Create("upload", "raw")
		return change(client, "PUT", path+"/file", "application/octet-stream", data),
			func() bool { return c.ownerSees(path, `"active"`) }
	})
}

// send starts all requests. compare waits for them, and judges the results.
func (c *glanceComparison) send() (compare func()) { return c.sendSome(c.requests) }

func (c *glanceComparison) sendSome(requests []twinRequest) (compare func()) {
	var clients sync.WaitGroup
	errs := make([][2]error, len(requests))
	for i, r := range requests {
		for side, send := range r.send {
			clients.Go(func() { errs[i][side] = send() })
		}
	}
	return func() {
		clients.Wait()
		for i, r := range requests {
			direct, through := errs[i][0], errs[i][1]
			if direct != nil {
				c.t.Logf("%s fails directly: %v; through a node: %v", r.name, direct, through)
			} else if through != nil {
				c.t.Errorf("%s fails only through a node: %v", r.name, through)
			}
			if isDone := r.isDone[1]; isDone != nil && isDone() != (through == nil) {
				c.t.Errorf("%s through a node: the answer is %v, but the Glance has done the opposite", r.name, through)
			}
		}
	}
}

func (c *glanceComparison) reported() (sum int64) {
	for _, n := range c.nodes {
		_, text := nodetest.On(c.t, n.Ops).Text("GET", "/metrics", "")
		for line := range strings.Lines(text) {
			if name, value, _ := strings.Cut(line, "} "); strings.HasPrefix(name, "glimpse_origin_read_bytes_total") {
				var v float64
				_, err := fmt.Sscan(value, &v)
				testkit.Must(c.t, err)
				sum += int64(v)
			}
		}
	}
	return sum
}

func (c *glanceComparison) checkBytes() {
	testkit.Eventually(c.t, func() (bool, string) {
		missing := c.behind.Sent.Load() - c.reported() - c.unreported
		return missing >= 0 && missing <= c.mayLose, fmt.Sprintf("the nodes have not reported %d bytes", missing)
	})
}

func (c *glanceComparison) slowLine() {
	rate := c.between(1<<20, 3<<20)
	c.onLines(func(p *faulttest.ThrottlingProxy) { p.Rate.Store(rate) })
	defer c.onLines(func(p *faulttest.ThrottlingProxy) { p.Rate.Store(0) })
	c.send()()
}

func (c *glanceComparison) slowFirstByte() {
	c.onLines(func(p *faulttest.ThrottlingProxy) { p.Hold.Store(p.Sent.Add(1)) })
	c.unreported++
	before, compare := c.behind.Sent.Load(), c.send()
	time.Sleep(time.Duration(c.between(65, 80)) * time.Second)
	c.onLines(func(p *faulttest.ThrottlingProxy) { p.Hold.Store(0) })
	compare()
	if sent := c.behind.Sent.Load() - before; sent >= 2*int64(len(c.cold.Data)) {
		c.t.Errorf("the Glance has sent %d bytes for an image of %d bytes", sent, len(c.cold.Data))
	}
}

// busy stops the workers of the Glance. Some requests begin after the nodes have noticed that.
func (c *glanceComparison) busy() {
	c.random.Shuffle(len(c.requests), func(i, j int) { c.requests[i], c.requests[j] = c.requests[j], c.requests[i] })
	for _, n := range c.nodes {
		// A load balancer makes the node watch its parts.
		nodetest.On(c.t, n.API).Text("GET", "/healthcheck?cluster", "")
	}
	testkit.Must(c.t, syscall.Kill(-c.glance.PID(), syscall.SIGSTOP))
	for _, some := range [][]twinRequest{c.requests[:len(c.requests)/2], c.requests[len(c.requests)/2:]} {
		defer c.sendSome(some)()
		time.Sleep(time.Duration(c.between(15, 45)) * time.Second)
	}
	for _, n := range c.nodes {
		ready, _ := nodetest.On(c.t, n.Ops).Text("GET", "/readyz", "")
		if healthy, _ := nodetest.On(c.t, n.API).Text("GET", "/healthcheck?cluster", ""); ready != 200 ||
			healthy != 200 {
			c.t.Errorf("a node leaves the load balancer: /readyz %d, /healthcheck %d", ready, healthy)
		}
	}
	testkit.Must(c.t, syscall.Kill(-c.glance.PID(), syscall.SIGCONT))
}

// interrupt calls fn in the middle of the first download of the cold image.
func (c *glanceComparison) interrupt(fn func()) {
	c.mayLose = 1 << 20
	held := c.behind.Sent.Load() + c.between(9<<20, 12<<20)
	c.behind.Hold.Store(held)
	var client sync.WaitGroup
	begun := make(chan struct{})
	hasBegun := sync.OnceFunc(func() { close(begun) })
	client.Go(func() {
		defer hasBegun()
		first := faulttest.SickClient{Name: "", Base: c.nodes[0].URL(""), Client: http.DefaultClient}
		err := first.DownloadWithPause(c.t.Context(), c.token, c.cold, hasBegun)
		if err != nil && !errors.Is(err, faulttest.ErrCutBody) {
			c.t.Errorf("the interrupted download: %v", err)
		}
	})
	<-begun
	testkit.WaitUntil(c.t, "the line holds the data", func() bool { return c.behind.Sent.Load() >= held })
	c.checkBytes()
	fn()
	c.behind.Hold.Store(0)
	client.Wait()
}

// restartGlance sends the requests as soon as the Glance is back, while the nodes may still know the outage.
func (c *glanceComparison) restartGlance() {
	c.interrupt(func() {
		c.glance.Stop()
		c.behind.Hold.Store(0)
		for _, n := range c.nodes {
			if code, text := nodetest.On(c.t, n.API).WithToken(c.token).Text("GET", "/v2/images", ""); code < 500 {
				c.t.Errorf("a list without a Glance: %d %s", code, text)
			}
		}
		c.startGlance()
	})
	c.send()()
}

// restartNodes leaves the start of an image in the caches.
func (c *glanceComparison) restartNodes(withoutSpace bool) {
	c.interrupt(func() {
		for _, n := range c.nodes {
			n.Kill()
		}
	})
	for _, n := range c.nodes {
		n.Start()
	}
	nodetest.WaitForCluster(c.t, c.nodes...)
	if withoutSpace {
		defer c.leaveFree(100 << 20)()
	}
	c.mayLose, c.unreported = 0, c.behind.Sent.Load()-c.reported()
	c.send()()
}

// leaveFree fills the disk that the Glance and the nodes share.
func (c *glanceComparison) leaveFree(bytes int64) (release func()) {
	var disk unix.Statfs_t
	testkit.Must(c.t, unix.Statfs(c.disk, &disk))
	f, err := os.Create(filepath.Join(c.disk, "ballast"))
	testkit.Must(c.t, err)
	defer f.Close()
	if size := int64(disk.Bavail)*disk.Bsize - bytes - 1<<20; size > 0 { // the nodes may write meanwhile
		testkit.Must(c.t, unix.Fallocate(int(f.Fd()), 0, 0, size))
	}
	return func() { testkit.Must(c.t, os.Remove(f.Name())) }
}
