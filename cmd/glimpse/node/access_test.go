package node

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/operations"
	"glimpse/registry/image"
)

const memberRoles, adminRoles = "member,reader", "admin,member,reader"

func TestPolicyFilesDecideAboutRequests(t *testing.T) {
	dir := t.TempDir()
	writeTestFile(t, dir, "policy.yaml", `download_image: "role:downloader"`)
	writeTestFile(t, dir, "policy.d/more.yaml", `delete_image: "role:janitor"`)
	writeTestFile(t, dir, "protections.conf", "[^billing_]\ncreate = admin\nread = admin\nupdate = admin\ndelete = admin\n"+
		"[.*]\ncreate = @\nread = @\nupdate = @\ndelete = @\n")
	file := writeTestFile(t, dir, "glimpse.yaml", "auth: {mode: trusted-headers, property_protection_file: protections.conf}")
	var log testkit.Log
	nobody := startReloadable(t, slog.New(slog.NewTextHandler(&log, nil)), file, nil, Reload{}).user()
	owner, admin := nobody.as("p", memberRoles), nobody.as("p", adminRoles)
	img := admin.upload(`"visibility": "private", "billing_code": "7"`, "data")

	nobody.expect(401, "GET", img+"/file", "")
	owner.expect(403, "GET", img+"/file", "")
	nobody.as("p", memberRoles+",downloader").expect(200, "GET", img+"/file", "")
	nobody.as("q", memberRoles+",downloader").expect(404, "GET", img+"/file", "")
	owner.expect(403, "DELETE", img, "")
	owner.expect(403, "POST", "/v2/images", `{"billing_code": "1"}`)
	if m := owner.show(img); m["billing_code"] != nil || m["direct_url"] != nil || m["locations"] != nil {
		t.Errorf("the owner sees %v", m)
	}
	nobody.as("p", "other").expect(403, "POST", "/v2/images", "{}")                                               // auth.enforce_new_defaults
	nobody.with("X-User-Id", "u", "X-Domain-Id", "d", "X-Roles", adminRoles).expect(403, "GET", "/v2/images", "") // auth.enforce_scope

	writeTestFile(t, dir, "policy.d/more.yaml", `add_image: "!"`)
	testkit.WaitUntil(t, "the changed rule refuses", func() bool { return owner.send("POST", "/v2/images", "{}").code == 403 })
	writeTestFile(t, dir, "policy.d/more.yaml", `get_image: "rule:missing"`)
	testkit.WaitUntil(t, "the node reads the mistake", func() bool { return log.Count("have mistakes") > 0 })
	owner.expect(403, "POST", "/v2/images", "{}")
	owner.expect(200, "GET", img, "")
}

func TestIdentityHeadersCountOnlyFromConfiguredProxies(t *testing.T) {
	keystone := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(keystone.Close)
	for _, sets := range [][]string{
		{trustHeaders, "auth.trusted_headers.from=[192.0.2.0/24]", "log.trusted_proxies=[127.0.0.0/8]"},
		{"auth.mode=keystone", "auth.keystone.auth_url=" + keystone.URL + "/v3", "auth.keystone.password=x"},
	} {
		startNode(t, discardLog(), sets...).user().as("p", adminRoles).expect(401, "GET", "/v2/images", "")
	}
}

func TestTLSListenerRequiresClientCertificate(t *testing.T) {
	cert, key := testenv.Certificate(t)
	foreignCert, foreignKey := testenv.Certificate(t)
	n := startNode(t, discardLog(), "listen.tls.address=127.0.0.1:0", "listen.tls.cert="+cert, "listen.tls.key="+key,
		"listen.tls.client_ca="+cert)
	own, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	foreign, err := tls.LoadX509KeyPair(foreignCert, foreignKey)
	testkit.Must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(own.Leaf)
	for name, pair := range map[string]*tls.Certificate{"own": &own, "foreign": &foreign, "none": {}} {
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{
			RootCAs: roots, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil },
		}}}
		resp, err := client.Get("https://" + n.tls.Addr().String() + "/v2/images")
		if err == nil {
			resp.Body.Close()
		}
		if (err == nil) != (name == "own") {
			t.Errorf("certificate %s: %v", name, err)
		}
	}
}

func TestUnsafeAccessPreventsStart(t *testing.T) {
	for want, sets := range map[string][]string{
		"auth.mode":        {"listen.tls.address=0.0.0.0:9443", "listen.tls.cert=c", "listen.tls.key=k"},
		"links.swift_keys": {"links.swift_keys=[short]"},
		"links.keys":       {"links.keys=[" + strings.Repeat("k", 32) + "]", "registry.url=http://glance.invalid"},
	} {
		if _, err := config.Load("", nil, sets); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: %v", sets, err)
		}
	}
}

func TestLinksFollowReloadedKeys(t *testing.T) {
	r := &reloadableNode{dir: t.TempDir(), requests: make(chan struct{}, 1), level: new(slog.LevelVar), log: new(testkit.Log)}
	setKey := func(letter string) { r.writeFile(t, "glimpse.yaml", "links: {keys: ["+strings.Repeat(letter, 32)+"]}") }
	setKey("a")
	log := slog.New(slog.NewTextHandler(r.log, nil))
	reload := Reload{Requests: r.requests, Level: r.level}
	r.testNode = startReloadable(t, log, filepath.Join(r.dir, "glimpse.yaml"), []string{trustHeaders}, reload)
	nobody := r.user()
	admin := nobody.as("p", adminRoles)
	link := admin.show("/glimpse/v1/images/" + path.Base(admin.upload("", "data")) + "/link")["temp_url"].(string)
	link = strings.TrimPrefix(link, nobody.url)
	nobody.expect(200, "GET", link, "")
	setKey("b")
	r.reload(t)
	nobody.expect(403, "GET", link, "")
	_, page := r.get("ops/status.json")
	for _, secret := range []string{link[len(link)-20:], "aaaaaaaaaaaaaaaa", "bbbbbbbbbbbbbbbb"} {
		if strings.Contains(r.log.String()+page, secret) {
			t.Errorf("the log or the status page has %s", secret)
		}
	}
}

// The test changes the record as a Glance does, without telling the node.
func TestChangeByGlanceEndsAccessAfterMaxStaleness(t *testing.T) {
	n := startNode(t, discardLog(), trustHeaders, "registry.max_staleness=0s")
	img, other := n.user().as("p", memberRoles).upload(`"visibility": "community"`, "data"), n.user().as("q", memberRoles)
	other.expect(200, "GET", img+"/file", "")
	_, err := n.db.Images.Update(t.Context(), path.Base(img), func(m *image.Image) error { m.Visibility = image.Private; return nil })
	testkit.Must(t, err)
	other.expect(404, "GET", img+"/file", "")
}

func TestNodeInFrontAsksAsOftenAsConfigured(t *testing.T) {
	central := startNode(t, discardLog()).user()
	img := central.upload("", "data")
	target, err := url.Parse(central.url)
	testkit.Must(t, err)
	var refusal atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(target)
	glance := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if code := refusal.Load(); code != 0 {
			w.WriteHeader(int(code))
			return
		}
		forward.ServeHTTP(w, r)
	}))
	cert, key := testenv.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	glance.TLS, glance.Config.ErrorLog = &tls.Config{Certificates: []tls.Certificate{pair}}, slog.NewLogLogger(slog.DiscardHandler, 0)
	glance.StartTLS()
	t.Cleanup(glance.Close)

	if a := startNode(t, discardLog(), "registry.url="+glance.URL).user().send("GET", img+"/file", ""); a.code < 500 {
		t.Errorf("with an unknown certificate: %d", a.code)
	}
	sets := []string{"registry.url=" + glance.URL, "registry.ca_file=" + cert, "registry.max_staleness=0s"}
	front := startNode(t, discardLog(), append(sets, "registry.outage_grace=0s")...)
	for _, code := range []int{403, 503} {
		refusal.Store(0)
		front.user().expect(200, "GET", img+"/file", "")
		front.user().expect(200, "GET", img, "")
		refusal.Store(int64(code))
		front.user().expect(code, "GET", img, "")
		front.user().expect(code, "GET", img+"/file", "")
	}

	// An outage continues a permission, but does not bring back one that has ended.
	front = startNode(t, discardLog(), sets...)
	for _, step := range []struct{ refusal, want int }{{0, 200}, {403, 403}, {503, 503}, {0, 200}, {503, 200}} {
		refusal.Store(int64(step.refusal))
		front.user().expect(step.want, "GET", img+"/file", "")
	}
}

func TestCacheShareSelectsImagesWithCommonData(t *testing.T) {
	for share, wantKeys := range map[string]int{"project": 2, "off": 3} {
		n := startNode(t, discardLog(), trustHeaders, "cache.share="+share)
		keys := map[string]bool{}
		for _, project := range []string{"p", "p", "q"} {
			keys[string(n.dataOf(n.user().as(project, memberRoles).upload("", "data")).Object().Key)] = true
		}
		if len(keys) != wantKeys {
			t.Errorf("%s: the cache has the keys %v", share, keys)
		}
	}
}

// dataOf returns the data of the image with this path, as a download finds it.
func (r *testNode) dataOf(img string) operations.Data {
	r.t.Helper()
	m, err := r.db.Images.Get(r.t.Context(), path.Base(img))
	testkit.Must(r.t, err)
	d, err := r.operations.Downloader.Data(r.t.Context(), m)
	testkit.Must(r.t, err)
	return d
}

func TestEncryptionKeyHidesLocationsInDatabase(t *testing.T) {
	dir := t.TempDir()
	u := startNode(t, discardLog(), "data_dir="+dir, "api.metadata_encryption_key=0123456789abcdef").user()
	img := u.upload(`"name": "plain name"`, "data")
	u.expect(200, "GET", img+"/file", "")
	var stored []byte
	for _, name := range []string{"registry.db", "registry.db-wal"} {
		b, _ := os.ReadFile(filepath.Join(dir, name)) // the name below shows that the rows were read
		stored = append(stored, b...)
	}
	if text := string(stored); !strings.Contains(text, "plain name") || strings.Contains(text, "/images/"+path.Base(img)) {
		t.Error("the database lacks the image, or has its plain location")
	}
}

func TestOperatorAPIShowsNoSecrets(t *testing.T) {
	server := startFileServer(t, "")
	padding := strings.Repeat("x", 32)
	n := startNode(t, discardLog(), "links.keys=[hidden-1"+padding+"]", "links.swift_keys=[hidden-2"+padding+"]",
		"api.metadata_encryption_key=hidden-3-1234567", "import.proxy="+strings.Replace(server.url, "://", "://user:hidden-4@", 1),
		"notifications.webhook_url="+server.url+"/hidden-5", "notifications.webhook_token=hidden-6", "auth.keystone.password=hidden-7",
		withWebStore, "stores.web.proxy="+strings.Replace(server.url, "://", "://user:hidden-8@", 1))
	ops := apiUser{t: t, url: "http://" + n.ops.ln.Addr().String()}
	report := ops.expect(200, "GET", "/support", "") // it contains the status page and the metrics
	if i := strings.Index(report, "hidden-"); i >= 0 || !strings.Contains(report, "links.swift_keys") {
		t.Errorf("the report has %.300s", report[max(0, i-200):])
	}
}

func TestNodeInFrontSharesNothingWithOtherCallers(t *testing.T) {
	central := startNode(t, discardLog()).user()
	img := central.upload("", "data")
	target, err := url.Parse(central.url)
	testkit.Must(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, img) && r.Header.Get("X-Auth-Token") != "owner" {
			http.NotFound(w, r)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	t.Cleanup(glance.Close)
	front := startNode(t, discardLog(), "registry.url="+glance.URL, "registry.max_staleness=1h").user()
	own := "/glimpse/v1/images/" + path.Base(img)
	for _, part := range []string{img, img + "/file", own + "/raw", own + "/blocks?list=0"} {
		front.with("X-Auth-Token", "owner").expect(200, "GET", part, "")
		front.with("X-Auth-Token", "stranger").expect(404, "GET", part, "")
		front.expect(404, "GET", part, "")
	}
}
