package direct

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// fault is what happens to a client that is redirected to a node.
type fault int

const (
	none fault = iota
	closedPort
	dropsPackets
	untrusted
	answersWithError
	losesData
	losesHandshake
)

// testNode is a service whose offer and faults a test can change between two downloads.
type testNode struct {
	*Service
	node    Node
	offer   Offer
	hangs   bool
	fault   fault
	running atomic.Int64 // downloads never end
	images  sync.Map     // of these downloads
}

// testCluster has nodes behind a load balancer that takes them in turn.
type testCluster struct {
	nodes   []*testNode
	turn    atomic.Int64
	asked   atomic.Int64     // questions between nodes
	travel  time.Duration    // from the redirect to the arrival
	jitter  time.Duration    // the longest further delay of a question
	entries int              // nodes that the load balancer uses; 0: all
	faults  map[string]fault // of clients
}

// newCluster returns nodes n0, n1, ... with these zones, and certificates of one issuer. A question takes a millisecond.
func newCluster(networks []Network, zones ...string) *testCluster {
	c := &testCluster{travel: 20 * time.Millisecond, faults: map[string]fault{}}
	for i, zone := range zones {
		id := fmt.Sprint("n", i)
		n := &testNode{node: Node{ID: id, Zone: zone}, offer: Offer{Auth: "keystone", HTTP: id + ":80", HTTPS: id + ":443", Issuer: "ca"}}
		n.Service = New(Config{
			Networks: networks, Self: id, Zone: zone, Auth: "keystone", Nodes: c.members, Ask: c.ask,
			IsZero: func(Data, int64) bool { return false },
			Locate: func(Data, int64) (bool, bool) { return false, false },
			Sends: func(image string) bool {
				_, ok := n.images.Load(image)
				return ok
			},
			Offer: func() Offer {
				o := n.offer
				o.Load += int(n.running.Load())
				return o
			},
		})
		c.nodes = append(c.nodes, n)
	}
	return c
}

var everybody = []Network{{Prefix: netip.MustParsePrefix("0.0.0.0/0")}}

func newNodes(count int) *testCluster { return newCluster(everybody, make([]string, count)...) }

func (c *testCluster) members() (all []Node) {
	for _, n := range c.nodes {
		all = append(all, n.node)
	}
	return all
}

func (c *testCluster) find(id string) *testNode {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.node.ID == id })]
}

func (c *testCluster) ask(ctx context.Context, id string, question []byte) ([]byte, error) {
	number := c.asked.Add(1)
	other := c.find(id)
	if other.hangs {
		<-ctx.Done()
		return nil, errors.New("no answer")
	}
	time.Sleep(time.Millisecond + c.jitter*time.Duration(number*7919%1009)/1009)
	return other.Answer(ctx, question)
}

func (c *testCluster) breakAll(f fault) {
	for _, n := range c.nodes {
		n.fault = f
	}
}

// from returns a download of Nova, with TLS.
func from(client string) Download {
	return Download{
		ImageID: "image", UserAgent: glanceclient, Scheme: HTTPS,
		Client: netip.MustParseAddr(client), Proxy: netip.MustParseAddr("10.0.0.1"), ProxyIsTrusted: true,
	}
}

var lastHypervisor atomic.Int64

// nova returns a download of a hypervisor that has made none before.
func nova() Download {
	i := lastHypervisor.Add(1)
	return from(fmt.Sprintf("10.1.%d.%d", i/256%256, i%256))
}

func behindNAT() Download { return from("10.2.0.1") }

func sdk() Download {
	d := nova()
	d.UserAgent = "openstacksdk/4.20.0"
	return d
}

func (n *testNode) choose(t *testing.T, d Download) string {
	target, _ := n.Choose(t.Context(), d)
	return target.Endpoint
}

const viaBalancer, failed = "balancer", "failed"

// result describes a download.
type result struct {
	from     string // the id of a node, viaBalancer or failed
	attempts int
	took     time.Duration
}

// download behaves as Nova: four attempts a second apart, and none after an error of TLS. Other programs make one attempt.
func (c *testCluster) download(t *testing.T, d Download) (r result) {
	begin := time.Now()
	defer func() { r.took = time.Since(begin) }()
	for r.attempts = 1; ; r.attempts++ {
		target, ok := c.nodes[int(c.turn.Add(1))%cmp.Or(c.entries, len(c.nodes))].Choose(t.Context(), d)
		if !ok {
			return result{from: viaBalancer, attempts: r.attempts}
		}
		_, address, _ := strings.Cut(target.Endpoint, "//")
		id, _, _ := strings.Cut(address, ":")
		n := c.find(id)
		time.Sleep(c.travel)
		switch cmp.Or(n.fault, c.faults[d.Client.String()]) {
		case none:
			answered := n.Arrive(target.Ticket)
			n.running.Add(1)
			n.images.Store(d.ImageID, true)
			answered(true)(ProofBytes, false)
			return result{from: id, attempts: r.attempts}
		case untrusted:
			n.HandshakeFailed(netip.MustParseAddr("192.0.2.1"), true) // not the address that the load balancer has named
			return result{from: failed, attempts: r.attempts}
		case answersWithError:
			n.Arrive(target.Ticket)(false)
		case losesData:
			delivered := n.Arrive(target.Ticket)(true)
			time.Sleep(5 * time.Second)
			delivered(0, true)
		case losesHandshake:
			connected := time.Now()
			time.Sleep(5 * time.Second)
			n.HandshakeLost(netip.MustParseAddr("192.0.2.1"), connected)
		case dropsPackets:
			time.Sleep(127 * time.Second)
		case closedPort:
		}
		if r.attempts == 4 || d.UserAgent != glanceclient {
			return result{from: failed, attempts: r.attempts}
		}
		time.Sleep(time.Second)
	}
}

// summary describes many downloads.
type summary struct {
	from     map[string]int
	repeated int // downloads with several attempts
	slowest  time.Duration
}

// storm starts the downloads with a pause between them.
func (c *testCluster) storm(t *testing.T, clients int, pause time.Duration, next func() Download) summary {
	var mu sync.Mutex
	var all sync.WaitGroup
	s := summary{from: map[string]int{}}
	for range clients {
		d := next()
		all.Go(func() {
			r := c.download(t, d)
			mu.Lock()
			defer mu.Unlock()
			s.from[r.from]++
			s.slowest = max(s.slowest, r.took)
			if r.attempts > 1 {
				s.repeated++
			}
		})
		time.Sleep(pause)
	}
	all.Wait()
	return s
}

// warmUp makes the network reach each node, a minute ago.
func (c *testCluster) warmUp(t *testing.T) {
	t.Helper()
	if s := c.storm(t, len(c.nodes), time.Second, nova); len(s.from) != len(c.nodes) {
		t.Fatalf("the first downloads came from %v", s.from)
	}
	time.Sleep(time.Minute)
}

func (c *testCluster) problems() (all []string) {
	for _, n := range c.nodes {
		for _, p := range n.Problems() {
			all = append(all, p.String())
		}
	}
	return all
}

// skipped returns the counts of the reasons that have occurred.
func (c *testCluster) skipped() map[string]int64 {
	all := map[string]int64{}
	for _, n := range c.nodes {
		for _, s := range n.cfg.Tally.Counts().Skipped {
			if s.Count > 0 {
				all[s.Name] += s.Count
			}
		}
	}
	return all
}
