//go:build servers

package upstream

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/faulttest"
	"glimpse/cmd/tests/systest/nodetest"
)

// checkCallers checks that a node gives the tokens of a user the rights that they have at the Glance.
func checkCallers(t *testing.T, u *faulttest.UpstreamGlance, n *testenv.Node, id, file string) {
	t.Helper()
	token, k := u.Keystone.Token(t, "demo", "demopw", "demo"), u.Keystone
	a, direct := nodetest.On(t, n.API).WithToken(token), nodetest.On(t, u.Glance).WithToken(token)

	// This Glance refuses all application credentials with access rules, because its service_type is not set.
	restricted := k.RestrictedToken(t, "demo", "demopw", "demo")
	for _, path := range []string{"/v2/images/" + id, "/v2/images/" + id + "/file"} {
		want, _ := direct.WithToken(restricted).Text("GET", path, "")
		a.Text("GET", path, "")
		if code, _ := a.WithToken(restricted).Text("GET", path, ""); code != want || want != 401 {
			t.Errorf("%s with a restricted token: %d; the Glance: %d", path, code, want)
		}
	}

	// A long operation of a service continues after the token of its user has expired.
	expired := k.TokenWithLife(t, "demo", "demopw", "demo", -time.Minute)
	if code, _ := a.WithToken(expired).Text("GET", "/v2/images/"+id+"/file", ""); code != 401 {
		t.Errorf("an expired token: %d", code)
	}
	service := a.WithToken(expired)
	service.Headers = []string{"X-Service-Token", k.Token(t, "glance", "glancepw", "service")}
	before := u.Sent.Load()
	service.CheckDownload(id, file)
	if code, text := service.Text("GET", "/v2/images/"+id, ""); code != 200 {
		t.Errorf("the record with an expired token and a service token: %d %s", code, text)
	}
	if sent := u.Sent.Load() - before; sent > 4<<10 {
		t.Errorf("with a service token, the Glance has sent %d bytes of a cached image", sent)
	}
}

// checkRecreatedImage creates an image with the id of a purged one.
func checkRecreatedImage(t *testing.T, u *faulttest.UpstreamGlance, n *testenv.Node, file string) {
	t.Helper()
	a := nodetest.On(t, n.API).WithToken(u.Keystone.Token(t, "demo", "demopw", "demo"))
	id := a.Create("secret", "raw")
	a.Upload(id, file)
	a.CheckDownload(id, file)
	if code, text := a.Text("DELETE", "/v2/images/"+id, ""); code != 204 {
		t.Fatalf("delete: %d %s", code, text)
	}
	db := nodetest.OpenDatabase(t, u.DSN)
	for _, table := range []string{"image_locations", "image_properties", "image_members", "image_tags"} {
		_, err := db.Exec("DELETE FROM "+table+" WHERE image_id = ?", id) // as glance-manage db purge
		testkit.Must(t, err)
	}
	_, err := db.Exec("DELETE FROM images WHERE id = ?", id) // as glance-manage db purge_images_table
	testkit.Must(t, err)

	other, small := nodetest.On(t, n.API).WithToken(u.Keystone.Token(t, "alt", "altpw", "alt")), filepath.Join(t.TempDir(), "small")
	nodetest.WriteRandom(t, small, 5)
	if code, text := other.Text("POST", "/v2/images", `{"id": "`+id+`", "disk_format": "raw", "container_format": "bare"}`, "Content-Type", "application/json"); code != 201 {
		t.Fatalf("create an image with the id of a purged one: %d %s", code, text)
	}
	other.Upload(id, small)
	other.CheckDownload(id, small)
}

// checkPrivateCA downloads an image through a node that reaches the Glance and its Keystone by TLS.
func checkPrivateCA(t *testing.T, u *faulttest.UpstreamGlance, id, file string) {
	t.Helper()
	keystone := startTLSProxy(t, u.Keystone.URL, nil)
	glance := startTLSProxy(t, "http://"+u.Addr, func(r *http.Response) error {
		if r.Header.Get("Www-Authenticate") != "" {
			r.Header.Set("Www-Authenticate", `Keystone uri="`+keystone.URL+`"`)
		}
		return nil
	})
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testkit.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: glance.Certificate().Raw}), 0o600))
	n := testenv.Glimpse(t, "registry.url="+glance.URL, "registry.ca_file="+ca)
	nodetest.On(t, n.API).WithToken(u.Keystone.Token(t, "demo", "demopw", "demo")).CheckDownload(id, file)
	if log := n.Log(); !strings.Contains(log, keystone.URL) || strings.Contains(log, "keystone can't") {
		t.Errorf("the node does not use the Keystone of the Glance:\n%s", log)
	}
	n.Stop()
}

func startTLSProxy(t *testing.T, to string, change func(*http.Response) error) *httptest.Server {
	t.Helper()
	target, err := url.Parse(to)
	testkit.Must(t, err)
	target.Path = strings.TrimSuffix(target.Path, "/v3")
	srv := httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }, ModifyResponse: change})

	t.Cleanup(srv.Close)
	return srv
}
