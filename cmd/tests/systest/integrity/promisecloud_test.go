package integrity

import (
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// promiseCloud has the nodes and stores of TestNoClientFinishesWithOtherBytes. The store main is a plain folder. The
// store slow has a limit, so that its chunks arrive in pieces. The store web is behind a faulty link.
type promiseCloud struct {
	t       *testing.T
	folder  string // has a folder for each store
	web     string // URL
	db      *sql.DB
	backend *testenv.Node   // has the database
	entries []*testenv.Node // answer the clients
	nodes   []*testenv.Node
	links   faultyLinks

	mu      sync.Mutex
	results map[string]int
}

func newPromiseCloud(t *testing.T) *promiseCloud {
	c := &promiseCloud{t: t, folder: t.TempDir(), results: map[string]int{}}
	for _, store := range []string{"main", "slow", "web"} {
		testkit.Must(t, os.Mkdir(filepath.Join(c.folder, store), 0o700))
	}
	web := httptest.NewServer(http.FileServer(http.Dir(filepath.Join(c.folder, "web"))))
	t.Cleanup(web.Close)
	c.web = proxyTo(t, web.Listener.Addr().String(), func(_ *http.Request, part []byte) error {
		return c.links.toStore.pass(part)
	})
	return c
}

// The memory holds fewer chunks than one round reads, so the nodes also send from their disks.
var promiseCaches = []string{"cache.memory.size=48MiB", nodetest.CompressBoth}

func (c *promiseCloud) storeSettings() []string {
	return slices.Concat(promiseCaches, nodetest.WebStore, []string{
		"links.keys=[" + strings.Repeat("k", 32) + "]", "stores.main.path=" + filepath.Join(c.folder, "main"),
		"stores.slow.type=file", "stores.slow.path=" + filepath.Join(c.folder, "slow"), "stores.slow.shared=true",
		"stores.slow.cache=on", "stores.slow.rate_limit=100MiB", "stores.slow.weight=1", "stores.web.weight=2",
	})
}

func (c *promiseCloud) startNode() {
	c.backend = testenv.Glimpse(c.t, c.storeSettings()...)
	c.entries, c.nodes = []*testenv.Node{c.backend}, []*testenv.Node{c.backend}
	c.db = nodetest.RegistryOf(c.t, c.backend)
	c.t.Cleanup(func() { c.db.Close() })
}

func (c *promiseCloud) startCluster() {
	dsn := testenv.MariaDB(c.t)
	c.startMembers(dsn, c.storeSettings())
	c.backend, c.db = c.nodes[0], nodetest.OpenDatabase(c.t, dsn)
}

// startClusterInFront damages only the files that the nodes read for their cache. No node can check a forwarded answer.
func (c *promiseCloud) startClusterInFront() {
	c.startNode()
	c.startMembers(proxyTo(c.t, c.backend.API, func(r *http.Request, part []byte) error {
		if r.Header.Get("X-Glimpse-File-Size") == "" {
			return nil
		}
		return c.links.toUpstream.pass(part)
	}), promiseCaches)
}

func (c *promiseCloud) startMembers(registry string, more []string) {
	c.entries = nil
	join := ""
	for i := range 3 {
		sets := testenv.MemberSettings(c.t, fmt.Sprint("n", i+1), registry, join, filepath.Join(c.folder, "main"))
		join = strings.TrimPrefix(sets[1], "listen.gossip=")
		peer := relayTo(c.t, strings.TrimPrefix(sets[0], "listen.peer="), c.links.toPeers.pass)
		sets = append(sets, "cluster.advertise.peer="+peer)
		c.entries = append(c.entries, testenv.Glimpse(c.t, append(sets, more...)...))
	}
	c.nodes = append(c.nodes, c.entries...)
	nodetest.WaitForCluster(c.t, c.entries...)
}

// faultyLinks are the links of the nodes. Without TLS, nothing below the nodes notices their flipped bits.
type faultyLinks struct{ toStore, toUpstream, toPeers faultyLink }

func (l *faultyLinks) all() []*faultyLink {
	return []*faultyLink{&l.toStore, &l.toUpstream, &l.toPeers}
}

// drawFaults gives each link up to three faults.
func (l *faultyLinks) drawFaults(draw *rand.Rand) (apply func()) {
	faults := map[*faultyLink][]linkFault{}
	for _, link := range l.all() {
		for range draw.IntN(4) {
			faults[link] = append(faults[link], linkFault{after: draw.IntN(6 << 20), cuts: draw.IntN(3) == 0})
		}
	}
	return func() {
		for link, f := range faults {
			link.setFaults(f)
		}
	}
}

func (l *faultyLinks) repair() {
	for _, link := range l.all() {
		link.setFaults(nil)
	}
}

func (l *faultyLinks) String() string {
	return fmt.Sprintf("%d faults on the way from the store, %d from the upstream, %d between nodes",
		l.toStore.count.Load(), l.toUpstream.count.Load(), l.toPeers.count.Load())
}

// linkFault flips a bit or cuts a connection, some bytes after the previous fault.
type linkFault struct {
	after int
	cuts  bool
}

type faultyLink struct {
	mu     sync.Mutex
	faults []linkFault
	count  atomic.Int64
}

func (l *faultyLink) setFaults(faults []linkFault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults = faults
}

// pass damages only large parts, which are image data.
func (l *faultyLink) pass(part []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.faults) == 0 || len(part) < 16<<10 {
		return nil
	}
	next := &l.faults[0]
	if next.after -= len(part); next.after > 0 {
		return nil
	}
	l.faults = l.faults[1:]
	l.count.Add(1)
	if next.cuts {
		return errors.New("the link is cut")
	}
	part[len(part)/2] ^= 1
	return nil
}

// relayTo returns an address that leads to another one. pass can change each part of the answers, or cut a connection.
func relayTo(t *testing.T, address string, pass func(part []byte) error) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { listener.Close(); running.Wait() }) // the nodes have ended, and with them the connections
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", address)
			if err != nil {
				client.Close()
				continue
			}
			running.Go(func() { _, _ = io.Copy(server, client); server.Close() })
			running.Go(func() { _, _ = io.Copy(client, passingBody{server, pass}); client.Close() })
		}
	})
	return listener.Addr().String()
}
