//go:build servers

package faults

import (
	"bytes"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// outageKinds are the two forms of an outage: connections break, or responses never arrive.
var outageKinds = map[string]func(*faulttest.Proxy){
	"cut":  func(w *faulttest.Proxy) { w.SetCut(true) },
	"dead": (*faulttest.Proxy).Hang,
}

// The database fails at different moments of an upload. Acknowledged data is available
// afterwards. All other data can be uploaded again without a restart of the node.
func TestUploadDuringDatabaseOutage(t *testing.T) {
	t.Parallel()
	const size = 9 << 20
	data := testkit.DataBytes(t, size)
	var running sync.WaitGroup // the cases run together, because each waits for 30 seconds
	defer running.Wait()
	for way, leave := range outageKinds {
		for _, c := range []struct {
			name      string
			from, til int // bytes of the body before the outage begins and ends
			want      int
		}{
			{"before", -1, size, 502},
			{"in the middle", size / 2, size - 1, 204},
			{"at the end", size - 1, size, 502},
		} {
			running.Go(func() {
				t.Run(way+" "+c.name, func(t *testing.T) {
					w, url := faulttest.ProxyURL(t, testenv.MariaDB(t))
					n := testenv.Glimpse(t, "registry.url="+url)
					a := nodetest.On(t, n.API)
					id := a.Create("away", "raw")
					w.TakeFaultCount() // counts from here
					var asking sync.WaitGroup
					defer asking.Wait()
					away := func() {
						leave(w)
						// An upload sends no queries while it transfers data, so another client
						// sends them.
						asking.Go(func() {
							if resp, err := http.Get(n.URL("/v2/images/" + id)); err == nil {
								resp.Body.Close()
							}
						})
					}
					if c.from < 0 {
						away()
					}
					body := &triggerReader{data: data, at: map[int]func(){c.from: away}}
					fired := 0
					if c.til < size {
						body.at[c.til] = func() {
							for end := time.Now().Add(20 * time.Second); fired == 0 && time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
								fired += w.TakeFaultCount()
							}
							time.Sleep(300 * time.Millisecond)
							w.SetCut(false)
						}
					}
					start := time.Now()
					code, text := put(t, n, id, body)
					took := time.Since(start)
					fired += w.TakeFaultCount()
					w.SetCut(false)
					if code != c.want || took > 90*time.Second {
						t.Errorf("%d %s after %v, want %d", code, text, took, c.want)
					}
					t.Logf("%d connections were cut or held up", fired)
					if fired == 0 {
						t.Error("no connection was closed")
					}
					testkit.WaitUntil(t, "the database answers again", func() bool {
						return nodetest.IsFullyReady(t, n)
					})
					checkUpload(t, n, a, id, data, code)
				})
			})
		}
	}
}

// checkUpload compares the state of an image with the response to its upload.
func checkUpload(t *testing.T, n *testenv.Node, a nodetest.API, id string, data []byte, code int) {
	t.Helper()
	switch status := a.Show(id)["status"]; {
	case status == "active":
		got, err := http.Get(n.URL("/v2/images/" + id + "/file"))
		testkit.Must(t, err)
		defer got.Body.Close()
		if b, err := io.ReadAll(got.Body); err != nil || !bytes.Equal(b, data) {
			t.Errorf("active with %d bytes, %v", len(b), err)
		}
	case code == 204:
		t.Errorf("the upload was acknowledged, but now the status is %v", status)
	case status == "queued":
		if code, text := put(t, n, id, &triggerReader{data: data}); code != 204 {
			t.Errorf("uploaded again: %d %s", code, text)
		}
	case status != "saving": // the reaper resets the image after the lease has expired
		t.Errorf("status %v", status)
	}
	if code, text := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Errorf("delete: %d %s", code, text)
	}
}

// triggerReader calls a function when a part of the body has been read.
type triggerReader struct {
	data []byte
	pos  int
	at   map[int]func()
}

func (s *triggerReader) Read(p []byte) (int, error) {
	if do := s.at[s.pos]; do != nil {
		delete(s.at, s.pos)
		do()
	}
	if s.pos == len(s.data) {
		return 0, io.EOF
	}
	end := len(s.data)
	for at := range s.at {
		if at > s.pos {
			end = min(end, at)
		}
	}
	n := copy(p, s.data[s.pos:end])
	s.pos += n
	return n, nil
}

func put(t *testing.T, n *testenv.Node, id string, body io.Reader) (int, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), "PUT", n.URL("/v2/images/"+id+"/file"), body)
	testkit.Must(t, err)
	r.Header.Set("Content-Type", "application/octet-stream")
	resp, err := http.DefaultClient.Do(r)
	testkit.Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return resp.StatusCode, string(b)
}

// During an outage of Keystone, known tokens stay valid for auth.keystone.outage_grace. The
// node can't check other tokens, so it answers 503 and never 401.
func TestKeystoneOutage(t *testing.T) {
	k := testenv.Keystone(t)
	known, other := k.Token(t, "demo", "demopw", "demo"), k.Token(t, "admin", "secret", "admin")
	type node struct {
		grace string
		known int // response to a known token during the outage
		a     nodetest.API
	}
	nodes := []*node{{grace: "5m", known: 200}, {grace: "0s", known: 503}}
	ask := func(a nodetest.API, token string) (int, string) {
		a.Token = token
		resp := a.Do("GET", "/v2/images", nil)
		defer resp.Body.Close()
		_, err := io.Copy(io.Discard, resp.Body)
		testkit.Must(t, err)
		return resp.StatusCode, resp.Header.Get("WWW-Authenticate")
	}
	for _, n := range nodes {
		n.a = nodetest.On(t, testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw",
			"auth.keystone.project_name=service", "auth.keystone.token_cache_time=1s", "auth.keystone.outage_grace="+n.grace).API)
		if code, _ := ask(n.a, known); code != 200 {
			t.Fatalf("grace %s, at first: %d", n.grace, code)
		}
		if code, how := ask(n.a, "bad"); code != 401 || !strings.HasPrefix(how, "Keystone uri=") {
			t.Errorf("grace %s: a bad token: %d %q", n.grace, code, how)
		}
	}
	k.Stop()
	back := false
	defer func() {
		if !back {
			testkit.Must(t, k.Start())
		}
	}()
	time.Sleep(1100 * time.Millisecond) // the cached tokens have expired
	for _, n := range nodes {
		if code, how := ask(n.a, other); code != 503 || how != "" {
			t.Errorf("grace %s: an unknown token: %d %q", n.grace, code, how)
		}
		if code, _ := ask(n.a, known); code != n.known {
			t.Errorf("grace %s: a known token: %d, want %d", n.grace, code, n.known)
		}
	}
	testkit.Must(t, k.Start())
	back = true
	for _, n := range nodes {
		testkit.WaitUntil(t, "known tokens are accepted again", func() bool { code, _ := ask(n.a, known); return code == 200 })
		testkit.WaitUntil(t, "other tokens are accepted again", func() bool { code, _ := ask(n.a, other); return code == 200 })
		if code, _ := ask(n.a, "bad"); code != 401 {
			t.Errorf("grace %s: a bad token, later: %d", n.grace, code)
		}
	}
}
