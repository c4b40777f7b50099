//go:build servers

package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Clients of three nodes read, change, deactivate and delete images. Meanwhile nodes are
// stopped, killed, and disconnected from each other and from the database. The results must
// be linearizable: they are possible with a single node that handles one request at a time.
func TestLinearizabilityWithMariaDB(t *testing.T) {
	dsn := testenv.MariaDB(t)
	c := newChaosCluster(t, []string{dsn, dsn, dsn})
	c.run(time.Duration(nodetest.Repetitions(8, 120))*time.Second, map[string]func(*rand.Rand){
		"stop": c.stop, "kill": c.kill, "peers cut": c.cutPeers, "peers hang": c.hangPeers, "gossip cut": c.cutGossip,
		"peers and gossip cut": c.cutBoth, "database cut": c.cutDatabase,
	})
}

// The same test uses a Galera cluster with one database server for each node. The servers
// are stopped and killed, too.
func TestLinearizabilityWithGalera(t *testing.T) {
	t.Parallel()
	g := testenv.Galera(t)
	c := newChaosCluster(t, g.Database(t))
	c.run(time.Duration(nodetest.Repetitions(8, 120))*time.Second, map[string]func(*rand.Rand){
		"stop": c.stop, "kill": c.kill, "peers cut": c.cutPeers, "peers and gossip cut": c.cutBoth, "database cut": c.cutDatabase,
		"server stopped": func(r *rand.Rand) {
			i := r.IntN(3)
			g.Pause(i)
			c.wait(r, 300, 1500)
			g.Resume(i)
		},
		"server killed": func(r *rand.Rand) {
			i := r.IntN(3)
			g.Kill(i)
			c.wait(r, 300, 1500)
			g.Restart(t, i)
		},
	})
}

const staleness = 700 * time.Millisecond

// chaosCluster is a cluster with its clients and faults.
type chaosCluster struct {
	t     *testing.T
	nodes []*isolatedNode
	rest  *http.Client
	r     *rand.Rand
	value atomic.Int64 // the last value that was written to a property

	mu        sync.Mutex
	histories []*history
	heard     map[string]int // number of responses, by operation and status code
}

func newChaosCluster(t *testing.T, dsns []string) *chaosCluster {
	seed := testkit.Seed(t)
	c := &chaosCluster{
		t: t, r: rand.New(rand.NewPCG(seed, 0)), heard: map[string]int{},
		rest: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}, Timeout: 4 * time.Second},
	}
	t.Cleanup(c.rest.CloseIdleConnections)
	c.nodes = startIsolatedNodes(t, dsns, "registry.max_staleness="+staleness.String(), "cache.memory.size=64MiB")
	return c
}

// run starts clients and injects faults for this duration. Then it checks the results.
func (c *chaosCluster) run(length time.Duration, faults map[string]func(*rand.Rand)) {
	ctx, cancel := context.WithTimeout(c.t.Context(), length)
	defer cancel()
	var wg sync.WaitGroup
	for i := range 4 {
		r := rand.New(rand.NewPCG(c.r.Uint64(), uint64(i)))
		wg.Go(func() {
			for ctx.Err() == nil {
				c.image(ctx, r)
			}
		})
	}
	if nodetest.Repetitions(0, 1) > 0 {
		c.pauseUntilLeaseExpires()
	}
	names := slices.Sorted(maps.Keys(faults)) // the seed decides the order of faults
	fired := map[string]int{}
	for ctx.Err() == nil {
		nodetest.Pause(ctx, time.Duration(100+c.r.IntN(500))*time.Millisecond)
		name := names[c.r.IntN(len(names))]
		faults[name](c.r)
		fired[name]++
	}
	wg.Wait()
	total := 0
	for _, n := range fired {
		total += n
	}
	c.check()
	c.t.Logf("%d faults fired: %v", total, fired)
	if total == 0 {
		c.t.Error("no fault fired")
	}
}

// check searches for a valid order of the operations on each image.
func (c *chaosCluster) check() {
	checked, open, bad, undecided := 0, 0, 0, 0
	for _, h := range c.histories {
		result, info, n := h.check(testkit.WaitLimit)
		checked, open = checked+n, open+h.open
		switch result {
		case porcupine.Illegal:
			if bad++; bad <= 3 {
				h.explain(c.t, info)
			}
		case porcupine.Unknown:
			undecided++
		}
	}
	c.t.Logf("%d operations on %d images were checked, %d of unknown outcome; %d images can't be explained, %d took too long to say; answers: %v",
		checked, len(c.histories), open, bad, undecided, c.heard)
	if c.t.Failed() {
		for i, n := range c.nodes {
			for line := range strings.Lines(n.Log()) {
				if strings.Contains(line, "level=ERROR") {
					c.t.Logf("node %d: %s", i+1, line)
				}
			}
		}
	}
	if bad > 0 || undecided > 0 || checked == 0 {
		c.t.Errorf("%d images can't be explained, %d not decided, of %d operations", bad, undecided, checked)
	}
}

// image creates an image and lets three clients use it until it is deleted.
func (c *chaosCluster) image(ctx context.Context, r *rand.Rand) {
	id := c.create(ctx, r)
	if id == "" {
		return
	}
	h := newHistory(id, staleness)
	c.mu.Lock()
	c.histories = append(c.histories, h)
	c.mu.Unlock()
	life, cancel := context.WithTimeout(ctx, time.Duration(500+r.IntN(4000))*time.Millisecond)
	defer cancel()
	var gone atomic.Bool
	var wg sync.WaitGroup
	for client := range 3 {
		own := rand.New(rand.NewPCG(r.Uint64(), 0))
		wg.Go(func() {
			for life.Err() == nil && !gone.Load() {
				c.execute(h, client, c.randomOperation(own), &gone)
				nodetest.Pause(life, time.Duration(own.IntN(25))*time.Millisecond)
			}
		})
	}
	wg.Wait()
	if ctx.Err() == nil {
		for client, d := range []operation{{kind: "delete", node: r.IntN(3)}, {kind: "show"}, {kind: "show", node: 1}, {kind: "show", node: 2}} {
			c.execute(h, client%3, d, &gone)
		}
	}
}

// randomOperation returns an operation for a client.
func (c *chaosCluster) randomOperation(r *rand.Rand) operation {
	d := operation{node: r.IntN(3), kind: "show"}
	switch k := r.IntN(100); {
	case k < 25:
		d.kind, d.prop, d.value = "patch", r.IntN(2), int(c.value.Add(1))
	case k < 32:
		d.kind = "deactivate"
	case k < 39:
		d.kind = "reactivate"
	case k < 40:
		d.kind = "delete"
	}
	return d
}

// execute sends an operation to a node and records the result.
func (c *chaosCluster) execute(h *history, client int, d operation, gone *atomic.Bool) {
	at, body, method := "/v2/images/"+h.id, "", ""
	switch d.kind {
	case "show":
		method = "GET"
	case "patch":
		method, body = "PATCH", fmt.Sprintf(`[{"op": "replace", "path": "/prop%d", "value": "%d"}]`, d.prop, d.value)
	case "delete":
		method = "DELETE"
	default:
		method, at = "POST", at+"/actions/"+d.kind
	}
	asked := time.Now()
	code, answer, old, sent := c.send(context.Background(), c.nodes[d.node].API, method, at, body)
	c.mu.Lock()
	c.heard[fmt.Sprint(d.kind, " ", code)]++
	c.mu.Unlock()
	var reply response
	switch {
	case !sent, old: // no client received the response, or the node marked it as possibly outdated
		return
	case code == 404:
		reply.known, reply.gone = true, true
		gone.Store(true)
	case code == 204:
		reply.known = true
	case code == 200:
		reply = recordOf(answer)
	case code != 0 && code < 500 && code != 409, code == 500:
		c.t.Errorf("%s: %d %s", d.kind, code, answer)
	}
	h.record(client, d, asked, reply)
}

// recordOf parses the image record in a response.
func recordOf(answer []byte) (r response) {
	var m struct {
		Status       string
		Prop0, Prop1 string
	}
	if json.Unmarshal(answer, &m) != nil {
		return r
	}
	r.known, r.shown, r.state.off = true, true, m.Status == "deactivated"
	r.state.props[0], _ = strconv.Atoi(m.Prop0)
	r.state.props[1], _ = strconv.Atoi(m.Prop1)
	return r
}

// create creates an active image. It returns "" after an error.
func (c *chaosCluster) create(ctx context.Context, r *rand.Rand) string {
	node := c.nodes[r.IntN(3)]
	code, b, _, _ := c.send(ctx, node.API, "POST", "/v2/images", `{"disk_format": "raw", "container_format": "bare", "prop0": "0", "prop1": "0"}`)
	var m struct{ ID string }
	if code != 201 || json.Unmarshal(b, &m) != nil {
		nodetest.Pause(ctx, 50*time.Millisecond)
		return ""
	}
	if code, _, _, _ := c.send(ctx, node.API, "PUT", "/v2/images/"+m.ID+"/file", "bytes"); code != 204 {
		return ""
	}
	return m.ID
}

// send sends a request. The code is 0 without a response. The result old reports that the
// response may be outdated. The result sent is false if no node can have received the
// request.
func (c *chaosCluster) send(ctx context.Context, addr, method, path, body string) (code int, answer []byte, old, sent bool) {
	r, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, strings.NewReader(body))
	if err != nil {
		c.t.Error(err)
		return 0, nil, false, false
	}
	switch {
	case method == "PATCH":
		r.Header.Set("Content-Type", "application/openstack-images-v2.1-json-patch")
	case method == "PUT":
		r.Header.Set("Content-Type", "application/octet-stream")
	case body != "":
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := c.rest.Do(r)
	if err != nil {
		var op *net.OpError
		return 0, nil, false, !errors.As(err, &op) || op.Op != "dial"
	}
	defer resp.Body.Close()
	answer, err = io.ReadAll(resp.Body)
	if err != nil {
		return 0, nil, false, true
	}
	return resp.StatusCode, bytes.TrimSpace(answer), resp.Header.Get("Warning") != "", true
}

// wait waits for a random duration.
func (c *chaosCluster) wait(r *rand.Rand, least, most int) {
	nodetest.Pause(c.t.Context(), time.Duration(least+r.IntN(most-least))*time.Millisecond)
}

func (c *chaosCluster) stop(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.Signal(syscall.SIGSTOP)
	c.wait(r, 300, 2000)
	n.Signal(syscall.SIGCONT)
}

// pauseUntilLeaseExpires pauses a node until its lease in the node table expires. Other
// nodes no longer report writes to it.
func (c *chaosCluster) pauseUntilLeaseExpires() {
	c.nodes[2].Signal(syscall.SIGSTOP)
	nodetest.Pause(c.t.Context(), 25*time.Second)
	c.nodes[2].Signal(syscall.SIGCONT)
}

func (c *chaosCluster) kill(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.Kill()
	c.wait(r, 0, 1000)
	n.Start()
}

func (c *chaosCluster) cutPeers(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.peer.SetCut(true)
	c.wait(r, 300, 2000)
	n.peer.SetCut(false)
}

func (c *chaosCluster) hangPeers(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.peer.Hang()
	c.wait(r, 300, 2000)
	n.peer.SetCut(false)
}

func (c *chaosCluster) cutGossip(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.cutGossip(true)
	c.wait(r, 500, 3000)
	n.cutGossip(false)
}

func (c *chaosCluster) cutBoth(r *rand.Rand) {
	for _, n := range c.nodes {
		n.peer.SetCut(true)
		n.cutGossip(true)
	}
	c.wait(r, 300, 2000)
	for _, n := range c.nodes {
		n.peer.SetCut(false)
		n.cutGossip(false)
	}
}

func (c *chaosCluster) cutDatabase(r *rand.Rand) {
	n := c.nodes[r.IntN(3)]
	n.db.SetCut(true)
	c.wait(r, 200, 1500)
	n.db.SetCut(false)
}
