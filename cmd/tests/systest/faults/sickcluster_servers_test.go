//go:build servers

package faults

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

var sickBinary = flag.String("sick-binary", "", "the tests of sick parts run this binary, such as that of a release")

// sickTimeout is the configured timeout of the tested store.
const sickTimeout = "10s"

// sickCluster has the three nodes of one cell of the table.
type sickCluster struct {
	sickCell
	t        *testing.T
	id       string // differs between cells
	nodes    []*sickNode
	sick     []*sickNode
	named    []string // the nodes for which the status has named the fault
	sets     []string // for all nodes
	registry string
	images   sickImages
	token    string // all nodes know this token before the fault

	// Only some cells have these servers.
	keystone *testenv.KeystoneServer
	ceph     *testenv.CephCluster
	web      *testenv.Web
	s3Disk   string
	filter   *faulttest.RequestFilter
}

// sickNode has its own network, in which a proxy stands at the address of each server and each other node. So the nodes have equal
// settings, and one of them can still lose a server.
type sickNode struct {
	*testenv.Node
	faulttest.SickClient
	t       *testing.T
	cache   string
	sets    []string
	network *testenv.Namespace
	proxies map[string]*faulttest.Proxy // by address

	// The node reaches the tested part through one of these.
	folder *testenv.FaultyFolder
	links  []*faulttest.Proxy
}

// preparations limits the cells that upload images. So the proxies of other cells still get processor time.
var preparations = make(chan struct{}, runtime.GOMAXPROCS(0))

// newSickCluster returns nodes that are not running. The images exist, and no cache has them.
func newSickCluster(t *testing.T, cell sickCell, upstream *sickUpstream) *sickCluster {
	c := &sickCluster{sickCell: cell, t: t, id: rand.Text(), sets: []string{
		"cache.memory.size=64MiB", "cache.disk.min_free=0%", "cache.read_ahead=2", // a paused download leaves most of its image cold
		"registry.outage_grace=1h", "auth.keystone.outage_grace=1h",
	}}
	if upstream != nil {
		c.registry, c.keystone, c.images = upstream.url, upstream.keystone, upstream.images
	} else {
		c.registry = testenv.MariaDB(t) + "?ssl_mode=DISABLED" // refusedKey changes the login
	}
	c.addNodes()
	c.part.connect(c)
	for _, n := range c.nodes {
		n.link(c.hostOf(c.registry), faulttest.DialTCP)
		if c.keystone != nil {
			n.link(c.hostOf(c.keystone.URL), faulttest.DialTCP)
		}
		if *sickBinary != "" {
			n.SetBinary(*sickBinary)
		}
		t.Cleanup(n.end) // before its folder and its proxies end
	}
	c.token = c.newToken()
	if c.mode == withDatabase {
		c.fillStores()
	}
	return c
}

func (c *sickCluster) addNodes() {
	store, join, keys := c.t.TempDir(), "", faulttest.ProxiedGossipKeys(c.t)
	for i := range 3 {
		name := fmt.Sprint("n", i+1)
		n := &sickNode{t: c.t, cache: c.t.TempDir(), proxies: map[string]*faulttest.Proxy{}}
		n.Node = testenv.NewGlimpse(c.t, append(testenv.MemberSettings(c.t, name, c.registry, join, store), keys)...)
		n.network = n.Isolate()
		n.SickClient = faulttest.SickClient{Name: name, Base: n.URL(""), Client: &http.Client{Transport: &http.Transport{DialContext: n.dial, DisableKeepAlives: true}}}
		c.nodes, join = append(c.nodes, n), nodetest.SettingOf(n.Node, "listen.gossip")
	}
	for _, n := range c.nodes {
		for _, other := range c.nodes {
			if other != n {
				n.link(nodetest.PeerOf(other.Node), other.network.Dial)
				n.linkGossip(other)
			}
		}
	}
}

// fillStores adds the images through a node without a disk cache.
func (c *sickCluster) fillStores() {
	if c.ceph == nil { // uploads to Ceph mostly wait
		preparations <- struct{}{}
		defer func() { <-preparations }()
	}
	n := c.nodes[0]
	n.Start(slices.Concat(c.sets, n.sets, []string{"cache.disk.size=0"})...)
	c.images = addSickImages(c.t, smallImages, func(data []byte) (faulttest.SickImage, error) {
		if c.web != nil {
			return faulttest.SickImage{
				ID: nodetest.CreateWebImageWithToken(c.t, n.Node, c.web, data, "").ID, Data: data,
			}, nil
		}
		return n.Upload(c.t.Context(), c.token, c.uploadStore(), data)
	})
	if c.part.isStore {
		for range 6 {
			image, err := n.Upload(c.t.Context(), c.token, "main", testkit.DataBytes(c.t, smallImageSize))
			testkit.Must(c.t, err)
			c.images.otherStore = append(c.images.otherStore, image)
		}
		c.addStore("timeout=" + sickTimeout)
	}
	n.Stop()
}

// uploadStore returns the tested store, if there is one that takes uploads.
func (c *sickCluster) uploadStore() string {
	if c.part.isStore && c.web == nil {
		return "tested"
	}
	return "main"
}

func (c *sickCluster) start() {
	var all []*testenv.Node
	for _, n := range c.nodes {
		n.Start(slices.Concat(c.sets, n.sets, []string{"cache.disk.size=1GiB", "cache.disk.path=" + n.cache})...)
		all = append(all, n.Node)
	}
	nodetest.WaitForCluster(c.t, all...)
}

// newToken returns a token that no node knows, or "" without a Keystone.
func (c *sickCluster) newToken() string {
	if c.keystone == nil {
		return ""
	}
	return c.keystone.Token(c.t, "demo", "demopw", "demo")
}

// mountFolders makes a folder of each node the tested part.
func (c *sickCluster) mountFolders(dir func(*sickNode) string) {
	for _, n := range c.nodes {
		n.folder = testenv.NewFaultyFolder(c.t, dir(n))
		n.Mount(n.folder)
	}
}

// linkPart makes a server the tested part.
func (c *sickCluster) linkPart(address string) {
	for _, n := range c.nodes {
		n.links = append(n.links, n.link(address, faulttest.DialTCP))
	}
}

// beginFault gives the sick nodes the fault of the cell.
func (c *sickCluster) beginFault() (repair func()) {
	var repairs []func()
	switch {
	case c.fault.effect == stopsSometimes:
		repairs = append(repairs, c.flap())
	case c.fault.server == nil:
		setFault(c.fault, c.sick...)
	case c.fault.onlyAll:
		repairs = append(repairs, c.fault.server(c, nil))
	default:
		for _, n := range c.sick {
			repairs = append(repairs, c.fault.server(c, n))
		}
	}
	return func() {
		for _, repair := range repairs {
			repair()
		}
		setFault(sickFault{}, c.sick...)
	}
}

// flap lets the part refuse, work, hang and work in turns.
func (c *sickCluster) flap() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	turns := []sickFault{refusing, {}, silent, {}}
	setFault(turns[0], c.sick...)
	var task sync.WaitGroup
	task.Go(func() {
		for i := 1; ; i++ {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Duration(1+i*i%7) * 500 * time.Millisecond):
				setFault(turns[i%len(turns)], c.sick...)
			}
		}
	})
	c.t.Cleanup(task.Wait)
	return func() {
		cancel()
		task.Wait()
	}
}

// setFault replaces the fault of the folders and the links of nodes.
func setFault(f sickFault, nodes ...*sickNode) {
	for _, n := range nodes {
		if n.folder != nil {
			n.folder.Set(f.folder)
		}
		for _, w := range n.links {
			w.Repair()
			if f.link != nil {
				f.link(w)
			}
		}
	}
}

// link lets the node reach an address outside its network.
func (n *sickNode) link(address string, dial func(context.Context, string) (net.Conn, error)) *faulttest.Proxy {
	if n.proxies[address] == nil {
		var ln net.Listener
		testkit.Must(n.t, n.network.Do(func() (err error) { ln, err = net.Listen("tcp", address); return err }))
		w := faulttest.ServeProxy(n.t, ln, address, dial)
		w.Mu.Lock()
		w.DialsLate = true // an idle connection would block the only thread of Keystone for all nodes
		w.Mu.Unlock()
		n.proxies[address] = w
	}
	return n.proxies[address]
}

func (n *sickNode) linkGossip(to *sickNode) {
	address := nodetest.SettingOf(to.Node, "listen.gossip")
	n.link(address, to.network.Dial)
	var in net.PacketConn
	var out net.Conn
	testkit.Must(n.t, n.network.Do(func() (err error) { in, err = net.ListenPacket("udp", address); return err }))
	testkit.Must(n.t, to.network.Do(func() (err error) { out, err = net.Dial("udp", address); return err }))
	var task sync.WaitGroup
	task.Go(func() { new(faulttest.UDPProxy).Carry(in, out) })
	n.t.Cleanup(func() {
		in.Close()
		out.Close()
		task.Wait()
	})
}

// dial reaches the node directly. The buffers of a proxy would take much of a paused download.
func (n *sickNode) dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	err = n.network.Do(func() error { conn, err = nodetest.DialWithFixedBuffer(ctx, network, address); return err })
	return conn, err
}

// sumMetrics adds all metrics with a prefix.
func (n *sickNode) sumMetrics(prefix string) (sum float64) {
	text, err := n.askOps("/metrics")
	testkit.Must(n.t, err)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); strings.HasPrefix(line, prefix) {
			value, err := strconv.ParseFloat(fields[len(fields)-1], 64)
			testkit.Must(n.t, err)
			sum += value
		}
	}
	return sum
}

func (n *sickNode) bytesFromStores() float64 {
	return n.sumMetrics(`glimpse_origin_read_bytes_total{for="fill"`)
}

func (n *sickNode) askOps(path string) ([]byte, error) {
	client := faulttest.SickClient{Name: n.Name, Base: "http://" + n.Ops, Client: n.Client}
	return client.Call(n.t.Context(), "", "GET", path, nil)
}

// end kills the node, and shows its warnings if the cell has failed.
func (n *sickNode) end() {
	if n.IsRunning() {
		n.Kill()
	}
	log := n.Log()
	for _, crash := range []string{"panic", "fatal error", "DATA RACE"} {
		if _, rest, found := strings.Cut(log, crash); found {
			n.t.Errorf("%s: %s%.3000s", n.Name, crash, rest)
		}
	}
	if !n.t.Failed() {
		return
	}
	seen := map[string]int{}
	for line := range strings.Lines(log) {
		_, message, _ := strings.Cut(line, " msg=")
		message, _, _ = strings.Cut(message, "=")
		if message != "" && !strings.Contains(line, "level=INFO") && seen[message] < 3 {
			seen[message]++
			n.t.Logf("%s: %.700s", n.Name, line)
		}
	}
}
