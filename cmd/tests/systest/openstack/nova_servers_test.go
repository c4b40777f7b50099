//go:build servers

package openstack

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/tests/systest/nodetest"
)

// compute is a cluster with two sites and the image client of a Nova hypervisor.
type compute struct {
	t     *testing.T
	k     *testenv.KeystoneServer
	sites []*testenv.Node
	sets  []string // configuration of additional nodes
	id    string
	file  string
}

func newCompute(t *testing.T) *compute {
	t.Helper()
	testenv.Need(t, "glance")
	c := &compute{t: t, k: testenv.Keystone(t)}
	dsn, images := testenv.MariaDB(t), t.TempDir()
	auth := []string{"auth.mode=keystone", "auth.keystone.auth_url=" + c.k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw"}
	a := testenv.Glimpse(t, append(testenv.MemberSettings(t, "a", dsn, "", images), append(auth, "node.zone=site-a")...)...)
	join := ""
	for _, s := range a.Args() {
		if g, ok := strings.CutPrefix(s, "listen.gossip="); ok {
			join = g
		}
	}
	b := testenv.Glimpse(t, append(testenv.MemberSettings(t, "b", dsn, join, images), append(auth, "node.zone=site-b")...)...)
	c.sites = []*testenv.Node{a, b}
	c.sets = append(testenv.MemberSettings(t, "hypervisor", dsn, join, images), append(auth, "node.zone=site-b")...)
	nodetest.WaitForCluster(t, a, b)
	c.k.SetImageEndpointIn(t, "site-a", a.URL(""))
	c.k.SetImageEndpointIn(t, "site-b", b.URL(""))
	c.file = filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, c.file, 70<<20+777)
	first := newDemoAPI(t, a, c.k)
	c.id = first.Create("guest", "raw")
	first.Upload(c.id, c.file)
	return c
}

// boot downloads the image with glanceclient, like Nova. glanceclient checks the hash.
func (c *compute) boot(env ...string) error {
	out := filepath.Join(c.t.TempDir(), "out")
	_, err := testenv.TryRun(c.t, append(c.k.Env("demo", "demopw", "demo"), env...), "/usr/bin/glance", "image-download", "--file", out, c.id)
	if err == nil {
		_, err = testenv.TryRun(c.t, nil, "cmp", c.file, out)
	}
	return err
}

// countDownloads returns the number of downloads from a node.
func countDownloads(t *testing.T, n *testenv.Node) float64 {
	t.Helper()
	_, text := nodetest.On(t, n.Ops).Text("GET", "/metrics", "")
	const line = `glimpse_http_request_seconds_count{code="200",route="GET /v2/images/{id}/file"}`
	if !strings.Contains(text, line) {
		return 0
	}
	return nodetest.ReadMetric(t, n, line)
}

// The configurations in docs/compute-hosts.md work.
func TestDocumentedNovaConfigurations(t *testing.T) {
	c := newCompute(t)
	t.Run("an endpoint per site", func(t *testing.T) {
		for i, region := range []string{"site-a", "site-b"} {
			before := countDownloads(t, c.sites[i])
			other := countDownloads(t, c.sites[1-i])
			testkit.Must(t, c.boot("OS_REGION_NAME="+region, "OS_ENDPOINT_TYPE=internalURL"))
			if countDownloads(t, c.sites[i]) != before+1 || countDownloads(t, c.sites[1-i]) != other {
				t.Errorf("the node of %s did not serve it", region)
			}
		}
	})
	t.Run("a node on the hypervisor", func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "glimpse.yaml")
		testkit.Must(t, os.WriteFile(file, []byte(testenv.DocBlocks(t, "yaml")["hypervisor"]), 0o600))
		plain := []string{"cluster.keyring_file=", "cluster.tls.ca=", "cluster.tls.cert=", "cluster.tls.key="}
		_, err := config.Load(file, nil, nil) // its files do not exist on this machine
		testkit.Must(t, err)
		h := testenv.GlimpseFromFile(t, file, append(c.sets, plain...)...)
		testkit.WaitUntil(t, "the node has joined the cluster", func() bool {
			_, s := nodetest.On(t, h.Ops).Text("GET", "/cluster", "")
			return strings.Count(s, `"ready"`) == 3
		})
		var wg sync.WaitGroup
		errs := make([]error, 2)
		for i := range errs {
			wg.Go(func() { errs[i] = c.boot("OS_IMAGE_URL=" + h.URL("")) })
		}
		wg.Wait()
		for _, err := range errs {
			testkit.Must(t, err)
		}
		if countDownloads(t, h) != 2 {
			t.Errorf("the node served %v downloads", countDownloads(t, h))
		}
		if from := nodetest.ReadMetric(t, h, `glimpse_peer_read_bytes_total{zone="same"}`); from < 70<<20 ||
			from > 100<<20 {
			t.Errorf("the node received %.0f bytes from its zone for two guests", from)
		}
		if from := nodetest.ReadMetric(t, h, `glimpse_peer_read_bytes_total{zone="other"}`); from > 0 {
			t.Errorf("the node received %.0f bytes from another zone", from)
		}
		if _, text := nodetest.On(t, h.Ops).Text("GET", "/metrics", ""); regexp.MustCompile(`(?m)^glimpse_origin_read_bytes_total.* [1-9]`).MatchString(text) {
			t.Error("the node read the origin")
		}
		if _, text := newDemoAPI(t, c.sites[0], c.k).Text("GET", "/glimpse/v1/nodes", ""); strings.Contains(text, h.API) {
			t.Errorf("other nodes list this node: %s", text)
		}
	})
	t.Run("a balancer", func(t *testing.T) {
		testenv.Need(t, "nginx")
		text := strings.ReplaceAll(testenv.DocBlocks(t, "nginx")["balancer"], "    listen 9292;\n", "") // nginx gets a free port
		for i, addr := range []string{"10.0.0.1:9292", "10.0.0.2:9292"} {
			text = strings.ReplaceAll(text, addr, c.sites[i].API)
		}
		upstream, server, ok := strings.Cut(text, "server {\n")
		if !ok {
			t.Fatal(text)
		}
		server = strings.TrimSuffix(strings.TrimSpace(server), "}")
		web := testenv.Nginx(t, server, upstream)
		isReady := func() int { code, _ := nodetest.On(t, c.sites[0].Ops).Text("GET", "/readyz", ""); return code }
		before := []float64{countDownloads(t, c.sites[0]), countDownloads(t, c.sites[1])}
		for range 2 {
			testkit.Must(t, c.boot("OS_IMAGE_URL="+web.URL))
		}
		for i, n := range c.sites {
			if countDownloads(t, n) != before[i]+1 {
				t.Errorf("node %d served %v downloads of two", i, countDownloads(t, n)-before[i])
			}
		}
		up := newDemoAPI(t, c.sites[0], c.k)
		up.Base = web.URL
		second := up.Create("through the balancer", "raw")
		up.Upload(second, c.file)
		up.CheckDownload(second, c.file)

		if code := isReady(); code != 200 {
			t.Errorf("/readyz answers %d", code)
		}
		// A node drains while a slow client reads from it.
		resp := newDemoAPI(t, c.sites[0], c.k).Do("GET", "/v2/images/"+c.id+"/file", nil)
		defer resp.Body.Close()
		c.sites[0].Signal(syscall.SIGTERM)
		testkit.WaitUntil(t, "the node is not ready", func() bool { return isReady() == 503 })
		for range 2 {
			testkit.Must(t, c.boot("OS_IMAGE_URL="+web.URL))
		}
		f, err := os.Open(c.file)
		testkit.Must(t, err)
		defer f.Close()
		if err := nodetest.CompareStreams(resp.Body, f); err != nil {
			t.Errorf("the slow client: %v", err)
		}
		select {
		case <-c.sites[0].Done():
		case <-time.After(testenv.Limit):
			t.Error("the process does not end")
		}
		c.sites[0].MarkStopped()
	})
}
