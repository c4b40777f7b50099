//go:build long

package upstream

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// Most stores of a Glance refuse ranges. The Glance still sends each image once, to 32 clients of three nodes.
func TestEachStoreOfGlanceSendsImageOnce(t *testing.T) {
	testenv.Need(t, "glance-api", "mariadbd")
	dsn, k, folder := testenv.MariaDB(t), testenv.Keystone(t), t.TempDir()
	testenv.GlanceDB(t, dsn)
	stores := nodetest.ComparedStores(t, folder)
	var enabled, groups []string
	for _, s := range stores {
		enabled = append(enabled, s.ID+":"+s.Kind)
		groups = append(append(groups, "["+s.ID+"]"), s.Glance...)
		if s.Kind == "swift" { // Swift sends only one segment per second after the first ten
			groups = append(groups, "swift_store_large_object_chunk_size=200")
		}
	}
	settings := fmt.Sprintf(testenv.GlanceWithKeystone+"\n[DEFAULT]\nenabled_backends=%s",
		k.URL, strings.Join(enabled, ","))
	g := testenv.Glance(t, dsn, folder, append([]string{settings}, groups...)...)
	u := faulttest.NewThrottlingProxy(t)
	u.To.Store(&g.Addr)
	cert, key := testenv.Certificate(t)
	nodes := nodetest.StartUpstreamCluster(t, nodetest.OverTLS(t, "http://"+u.Addr, cert, key),
		"registry.ca_file="+cert)
	file := filepath.Join(t.TempDir(), "image")
	const size = 1<<30 + 7
	nodetest.WriteRandom(t, file, size)
	token := k.Token(t, "demo", "demopw", "demo")
	for _, s := range stores {
		t.Run(s.Kind, func(t *testing.T) {
			a := nodetest.On(t, nodes[0].API).WithToken(token)
			a.Headers = []string{"X-Image-Meta-Store", s.ID}
			id := a.Create(s.ID, "raw")
			a.Upload(id, file)
			before := u.Sent.Load()
			var clients sync.WaitGroup
			for i := range 32 {
				clients.Go(func() { nodetest.On(t, nodes[i%len(nodes)].API).WithToken(token).CheckDownload(id, file) })
			}
			clients.Wait()
			sent := u.Sent.Load() - before
			t.Logf("the Glance has sent %.4f of the image", float64(sent)/size)
			if sent < size || sent > size*101/100 {
				t.Errorf("%d bytes of %d", sent, size)
			}
			a.Text("DELETE", "/v2/images/"+id, "")
		})
	}
}

// 500 hypervisors boot from one image within a minute.
func TestBootStormCausesFewRequests(t *testing.T) {
	testenv.TakeTurn(t)
	u := faulttest.NewUpstreamGlance(t)
	nodes := nodetest.StartUpstreamCluster(t, "http://"+u.Addr)
	var tokens []string // a new token counts like an old one
	for range 10 {
		tokens = append(tokens, u.Keystone.Token(t, "demo", "demopw", "demo"))
	}
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 5<<20)
	a := nodetest.On(t, nodes[0].API).WithToken(tokens[0])
	id := a.Create("first", "raw")
	a.Upload(id, file)
	const boots = 500
	before, began := u.Requests.Load(), time.Now()
	var hypervisors sync.WaitGroup
	tick := time.NewTicker(time.Minute / boots)
	defer tick.Stop()
	for i := range boots {
		<-tick.C
		hypervisors.Go(func() {
			a := nodetest.On(t, nodes[i%len(nodes)].API).WithToken(tokens[i%len(tokens)])
			for _, path := range []string{"/v2/schemas/image", "/v2/images/" + id} {
				if code, text := a.Text("GET", path, ""); code != 200 {
					t.Errorf("%s: %d %s", path, code, text)
				}
			}
			a.CheckDownload(id, file)
		})
	}
	hypervisors.Wait()
	took := time.Since(began).Seconds()
	rate := float64(u.Requests.Load()-before) / took / float64(len(nodes))
	t.Logf("%.1f requests per second and node during %.0f s", rate, took)
	if rate > 6 {
		t.Errorf("%.1f requests per second and node", rate)
	}
}

// An expired token leaves the memory of a node that gets no further request.
func TestExpiredTokenLeavesMemory(t *testing.T) {
	u := faulttest.NewUpstreamGlance(t)
	n := testenv.Glimpse(t, "registry.url=http://"+u.Addr)
	file := filepath.Join(t.TempDir(), "image")
	nodetest.WriteRandom(t, file, 5<<20)
	token := u.Keystone.TokenWithLife(t, "demo", "demopw", "demo", 30*time.Second)
	a := nodetest.On(t, n.API).WithToken(token)
	id := a.Create("first", "raw")
	a.Upload(id, file)
	for range 20 {
		a.CheckDownload(id, file)
		a.Show(id)
		a.Text("GET", "/v2/images", "")
	}
	if !memoryHas(t, n, token) {
		t.Error("the memory has no token, so the search does not work")
	}
	began := time.Now()
	testkit.WaitUntil(t, "the memory has no expired token", func() bool {
		time.Sleep(time.Second) // the search needs much CPU time
		return !memoryHas(t, n, token)
	})
	t.Logf("after %v", time.Since(began))
}
