package node

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The default segment size of Glance, 200 MB, is not a multiple of the chunk size. A node
// starts with it without a connection to the store.
func TestPartSizeNeedNotMatchChunkSize(t *testing.T) {
	t.Parallel()
	testenv.Glimpse(t, "cache.memory.size=768MiB",
		"stores.obj.type=swift", "stores.obj.auth_url=http://127.0.0.1:1/v3", "stores.obj.user=service:glance", "stores.obj.key=x", "stores.obj.large_object_chunk_size=200",
		"stores.s3.type=s3", "stores.s3.endpoint=http://127.0.0.1:1", "stores.s3.bucket=images", "stores.s3.access_key=x", "stores.s3.secret_key=x", "stores.s3.part_size=5MiB")
}

// With cache.verify=once, the kernel sends the data from the disk cache, and the bytes are
// the same.
func TestVerifyOnceUsesSendfile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 30<<20+5)
	n := testenv.Glimpse(t, "stores.main.cache=on", "cache.verify=once")
	a := nodetest.On(t, n.API)
	id := a.Create("once", "raw")
	a.Upload(id, file)
	n.Stop()
	n.Start("cache.memory.size=32MiB")
	for range 3 {
		a.CheckDownload(id, file)
	}
	want := make([]byte, 5<<20)
	f, err := os.Open(file)
	testkit.Must(t, err)
	defer f.Close()
	_, err = f.ReadAt(want, 3<<20+77)
	testkit.Must(t, err)
	if !bytes.Equal(nodetest.RangeOf(a, id, 3<<20+77, 5<<20), want) {
		t.Error("a range has wrong data")
	}
	nodetest.WaitForMetric(t, n, `glimpse_sent_bytes_total{tier="disk"}`, 1)
}

func TestTLSListenerServesImages(t *testing.T) {
	t.Parallel()
	cert, key := testenv.Certificate(t)
	certPEM, err := os.ReadFile(cert)
	testkit.Must(t, err)
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(certPEM)
	addr := testenv.FreeAddress(t)
	n := testenv.Glimpse(t, "listen.tls.address="+addr, "listen.tls.cert="+cert, "listen.tls.key="+key)
	file := filepath.Join(t.TempDir(), "in")
	nodetest.WriteRandom(t, file, 20<<20)
	a := nodetest.On(t, n.API)
	id := a.Create("tls", "raw")
	a.Upload(id, file)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}}}
	defer client.CloseIdleConnections()
	for _, part := range []string{"", nodetest.RangeHeader(1<<20+1, 10<<20)} {
		r, err := http.NewRequestWithContext(t.Context(), "GET", "https://"+addr+"/v2/images/"+id+"/file", nil)
		testkit.Must(t, err)
		if part != "" {
			r.Header.Set("Range", part)
		}
		resp, err := client.Do(r)
		testkit.Must(t, err)
		got, err := io.ReadAll(resp.Body)
		testkit.Must(t, err)
		resp.Body.Close()
		want, err := os.ReadFile(file)
		testkit.Must(t, err)
		if part != "" {
			want = want[1<<20+1:][:10<<20]
		}
		if !bytes.Equal(got, want) {
			t.Errorf("%s %s: %d bytes, wrong data", part, resp.Status, len(got))
		}
	}
	resp, err := client.Get("https://" + addr + "/versions")
	testkit.Must(t, err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	if !strings.Contains(string(b), "https://"+addr+"/v2/") {
		t.Errorf("links: %s", b)
	}
}

func TestIdentityComesFromTrustedHeaders(t *testing.T) {
	t.Parallel()
	n := testenv.Glimpse(t, "auth.mode=trusted-headers")
	a := nodetest.On(t, n.API)
	code, body := a.Text("POST", "/v2/images", `{"name": "x"}`, "Content-Type", "application/json", "X-User-Id", "u", "X-Project-Id", "p", "X-Roles", "member,reader")
	if code != 201 || !strings.Contains(body, `"owner":"p"`) {
		t.Errorf("%d %s", code, body)
	}
	if code, _ := a.Text("GET", "/v2/images", ""); code != 401 {
		t.Errorf("without headers: %d", code)
	}
	elsewhere := testenv.Glimpse(t, "auth.mode=trusted-headers", "auth.trusted_headers.from=[10.0.0.0/8]")
	if code, _ := nodetest.On(t, elsewhere.API).Text("GET", "/v2/images", "", "X-User-Id", "u", "X-Project-Id", "p", "X-Roles", "admin"); code != 401 {
		t.Errorf("from an address that is not trusted: %d", code)
	}
}

func TestPolicyFileOverridesDefaults(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "policy.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("publicize_image: role:member\nget_images: \"!\"\n"), 0o600))
	n := testenv.Glimpse(t, "auth.mode=trusted-headers", "auth.policy_file="+file)
	as := []string{"X-User-Id", "u", "X-Project-Id", "p", "X-Roles", "member,reader"}
	a := nodetest.On(t, n.API)
	if code, body := a.Text("POST", "/v2/images", `{"visibility": "public"}`, append(as, "Content-Type", "application/json")...); code != 201 {
		t.Errorf("%d %s", code, body)
	}
	if code, _ := a.Text("GET", "/v2/images", "", as...); code != 403 {
		t.Errorf("lists: %d", code)
	}
	testkit.Must(t, os.WriteFile(file, []byte("get_images: role:member or\n"), 0o600))
	out, err := testenv.TryRun(t, nil, testenv.Binary(t), "serve", "--check", "--set", "auth.policy_file="+file)
	if err == nil || !strings.Contains(fmt.Sprint(err), file+`: rule "get_images": unexpected end`) {
		t.Errorf("%s %v", out, err)
	}
	out, err = testenv.TryRun(t, nil, testenv.Binary(t), "serve", "--check", "--set", "listen.api=0.0.0.0:1")
	if err == nil || !strings.Contains(fmt.Sprint(err), "auth.mode") {
		t.Errorf("%s %v", out, err)
	}
}
