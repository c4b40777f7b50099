//go:build servers

package faults

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// incidentCloud has the servers of one incident: two nodes with direct downloads, HAProxy and Prometheus. All clouds
// share the servers of MariaDB and Keystone.
type incidentCloud struct {
	incident
	t          *testing.T
	nodes      []*testenv.Node
	prometheus string
	store      *testenv.FaultyFolder
	toKeystone *faulttest.Proxy
	network    *testenv.Namespace // only after startIsolatedNode
	demo       stockClient        // reaches the load balancer

	values   map[string]string // see commandLines
	repair   func()            // may be nil
	requests sync.WaitGroup    // that outlast the cause
}

func newIncidentCloud(t *testing.T, row incident) *incidentCloud {
	c := &incidentCloud{incident: row, t: t, values: map[string]string{}}
	if row.start != nil {
		row.start(c)
	} else {
		// The disk of the machine may be nearly full.
		c.store = testenv.NewFaultyFolder(t, faulttest.MountSmallDisk(t, "1g"))
		c.startCluster(c.store.Path)
		t.Cleanup(c.store.Heal)
	}
	c.startPrometheus()
	t.Cleanup(c.requests.Wait)
	return c
}

func (c *incidentCloud) startCluster(store string) {
	sets := slices.Concat(nodetest.DirectSettings, []string{
		"stores.main.path=" + store, "stores.main.timeout=" + testkit.WaitLimit.String(), "registry.outage_grace=1h",
		"cache.memory.size=128MiB", "cache.disk.size=256MiB", "cache.disk.min_free=0%",
	}, c.sets)
	if c.hasKeystone {
		sets = append(sets, c.linkKeystone()...)
	}
	c.nodes = testenv.Cluster(c.t, 2, sets...)
	c.demo = newStockClient(testenv.HAProxyWithTimeout(c.t, testkit.WaitLimit, c.nodes...),
		nodetest.DialWithFixedBuffer)
	if c.hasKeystone {
		c.demo = c.knownUser("demo")
	}
}

func (c *incidentCloud) linkKeystone() (sets []string) {
	link, url := faulttest.ProxyURL(c.t, testenv.Keystone(c.t).URL)
	link.Mu.Lock()
	defer link.Mu.Unlock()
	c.toKeystone, link.DialsLate = link, true // an idle connection would block the only thread of Keystone
	return []string{
		"auth.mode=keystone", "auth.keystone.auth_url=" + url, "auth.keystone.interface=",
		"auth.keystone.password=glancepw", "auth.keystone.outage_grace=1h",
	}
}

func (c *incidentCloud) startWithSmallStore() { c.startCluster(faulttest.MountSmallDisk(c.t, "16m")) }

// startIsolatedNode starts a single node in a network whose rate the test can limit.
func (c *incidentCloud) startIsolatedNode() {
	n := testenv.NewGlimpse(c.t, "cache.disk.size=0", "stores.main.path="+faulttest.MountSmallDisk(c.t, "1g"))
	c.nodes, c.network = []*testenv.Node{n}, n.Isolate()
	n.Start()
	c.demo = newStockClient(n.API, func(ctx context.Context, _, address string) (net.Conn, error) {
		return c.network.Dial(ctx, address)
	})
}

// login returns a client with a token that no node knows. The user is demo or alt.
func (c *incidentCloud) login(user string) stockClient {
	s := c.demo
	s.token = testenv.Keystone(c.t).Token(c.t, user, user+"pw", user)
	return s
}

// knownUser is login with a token that all nodes know. On a busy machine, Keystone can exceed the timeout of a node.
func (c *incidentCloud) knownUser(user string) stockClient {
	s := c.login(user)
	for _, n := range c.nodes {
		c.waitFor(func() error { return s.at(n.API).call(c.t.Context(), "GET", "/v2/images", nil) })
	}
	return s
}

// named gives the requests of a client an id, which the table knows as $name.
func (c *incidentCloud) named(name string, s stockClient) stockClient {
	s.requestID = "req-" + uuid.New().String()
	c.values[name] = s.requestID
	return s
}

// behindImpatientBalancer returns a client whose load balancer has a short timeout.
func (c *incidentCloud) behindImpatientBalancer() stockClient {
	return c.demo.at(testenv.HAProxyWithTimeout(c.t, 6*time.Second, c.nodes...))
}

func (c *incidentCloud) apiOf(s stockClient) nodetest.API {
	return nodetest.On(c.t, c.nodes[0].API).WithToken(s.token)
}

func (c *incidentCloud) addRecord(s stockClient) (id string) { return c.apiOf(s).Create("app", "raw") }

func (c *incidentCloud) ownerOf(s stockClient, id string) string {
	return c.apiOf(s).Show(id)["owner"].(string)
}

func (c *incidentCloud) addImage(s stockClient, size int) (id string) {
	id = c.addRecord(s)
	testkit.Must(c.t, s.upload(c.t.Context(), id, c.data(size)))
	return id
}

func (c *incidentCloud) data(size int) io.Reader {
	return bytes.NewReader(testkit.DataBytes(c.t, size))
}

// addColdImage returns an image that no cache has.
func (c *incidentCloud) addColdImage(size int) (id string) {
	id = c.addImage(c.demo, size)
	testkit.Must(c.t, c.demo.boot(c.t.Context(), id)) // no fetch that the upload has caused follows the removal
	c.evict(id)
	return id
}

// evict removes the only image of the cloud from all caches.
func (c *incidentCloud) evict(id string) {
	c.waitFor(func() error { _, err := c.run("cache remove " + id); return err })
	for _, n := range c.nodes {
		c.waitFor(func() error {
			for _, tier := range []string{"memory", "disk"} {
				if nodetest.ReadMetric(c.t, n, `glimpse_cache_bytes{tier="`+tier+`"}`) > 0 {
					return errors.New("the image stays in the cache: " + tier)
				}
			}
			return nil
		})
	}
}

func (c *incidentCloud) expectStatus(code int, err error) {
	c.t.Helper()
	if !faulttest.HasStatus(err, code) && (code != 200 || err != nil) {
		c.t.Errorf("the client gets %v, want the status %d", err, code)
	}
}

// stockClient sends the requests of python-glanceclient, without the second that each start of Python takes.
type stockClient struct {
	client                    *http.Client
	address, token, requestID string
}

func newStockClient(address string, dial func(context.Context, string, string) (net.Conn, error)) stockClient {
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	return stockClient{address: address, client: &http.Client{Transport: transport, Timeout: testkit.WaitLimit}}
}

func (s stockClient) at(address string) stockClient {
	s.address = address
	return s
}

func (s stockClient) open(ctx context.Context, method, path string, body io.Reader) (*http.Response, error) {
	if body != nil {
		body = io.NopCloser(body) // hides the size: glanceclient sends chunks
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+s.address+path, body)
	if err != nil {
		return nil, err
	}
	nodetest.API{Token: s.token}.Sign(r, "User-Agent", "python-glanceclient",
		"Content-Type", "application/octet-stream")
	// Nodes take each client on loopback for the load balancer, and report one without these headers.
	nodetest.API{}.Sign(r, "X-Forwarded-For", "127.0.0.1", "X-Forwarded-Proto", "http")
	if s.requestID != "" {
		r.Header.Set("X-OpenStack-Request-ID", s.requestID)
	}
	resp, err := s.client.Do(r)
	if err != nil || resp.StatusCode < 300 {
		return resp, err
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return nil, faulttest.AnswerError{Code: resp.StatusCode, Text: string(text)}
}

func (s stockClient) call(ctx context.Context, method, path string, body io.Reader) error {
	resp, err := s.open(ctx, method, path, body)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err
}

// boot reads the record and then the data, as Nova does.
func (s stockClient) boot(ctx context.Context, id string) error {
	if err := s.call(ctx, "GET", "/v2/images/"+id, nil); err != nil {
		return err
	}
	return s.call(ctx, "GET", "/v2/images/"+id+"/file", nil)
}

func (s stockClient) upload(ctx context.Context, id string, data io.Reader) error {
	return s.call(ctx, "PUT", "/v2/images/"+id+"/file", data)
}
