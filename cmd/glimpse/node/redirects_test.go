package node

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

// redirectLocalClients makes this machine the load balancer. A client that does not follow its redirect gets no second one.
var redirectLocalClients = []string{"log.trusted_proxies=[127.0.0.1/32]", "api.direct_downloads=[{network: 127.0.0.0/8}]"}

func (u apiUser) throughProxy(scheme string) apiUser {
	return u.with("User-Agent", "python-glanceclient", "X-Forwarded-For", "127.0.0.9", "X-Forwarded-Proto", scheme)
}

// writeServerCertificate returns a file with a certificate and its key. The times are relative to now.
func writeServerCertificate(t *testing.T, address string, from, until time.Duration) string {
	t.Helper()
	public, private, err := ed25519.GenerateKey(rand.Reader)
	testkit.Must(t, err)
	template := &x509.Certificate{
		IPAddresses: []net.IP{net.ParseIP(address)}, NotBefore: time.Now().Add(from), NotAfter: time.Now().Add(until),
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	testkit.Must(t, err)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	testkit.Must(t, err)
	return writeTestFile(t, t.TempDir(), "cert.pem", string(slices.Concat(
		pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))))
}

func TestClientsOfTLSGetOnlyTargetsWithUsableCertificate(t *testing.T) {
	const day = 24 * time.Hour
	valid, disable := writeServerCertificate(t, "127.0.0.1", -day, day), filepath.Join(t.TempDir(), "disable")
	n := startNode(t, discardLog(), append([]string{
		"listen.tls.address=127.0.0.1:0", "listen.tls.cert=" + valid, "listen.tls.key=" + valid, "api.disable_by_file_path=" + disable,
	}, redirectLocalClients...)...)
	file, client := n.user().upload("", "data")+"/file", n.user().throughProxy("https")
	useCertificate := func(cert, clientCA string) {
		use, err := n.tlsCert.Prepare(listen.CertificateFiles{Cert: cert, Key: cert, ClientCA: clientCA})
		testkit.Must(t, err)
		if use != nil {
			use()
		}
	}
	for name, c := range map[string]struct{ cert, clientCA string }{
		"expired":            {writeServerCertificate(t, "127.0.0.1", -day, -time.Minute), ""},
		"not yet valid":      {writeServerCertificate(t, "127.0.0.1", time.Hour, day), ""},
		"another address":    {writeServerCertificate(t, "127.0.0.2", -day, day), ""},
		"client certificate": {valid, valid},
	} {
		useCertificate(c.cert, c.clientCA)
		if a := client.send("GET", file, ""); a.code != 200 {
			t.Errorf("%s: %d to %s", name, a.code, a.header.Get("Location"))
		}
	}
	useCertificate(valid, "")
	writeTestFile(t, "", disable, "")
	client.expect(200, "GET", file, "") // a node that is out of service is no target
	testkit.Must(t, os.Remove(disable))
	if a := client.send("GET", file, ""); a.code != 307 || !strings.HasPrefix(a.header.Get("Location"), "https://127.0.0.1:") {
		t.Errorf("valid: %d to %s", a.code, a.header.Get("Location"))
	}
}

func TestTokensAreNotRedirectedToUnsafeTargets(t *testing.T) {
	u := startNode(t, discardLog(), redirectLocalClients...).user()
	file := u.upload("", "data") + "/file"
	for _, headers := range [][]string{
		{"X-Forwarded-Proto", "https"},
		{"X-Forwarded-Proto", ""},
		{"X-Forwarded-Proto", "http, https"},
		{"Forwarded", "proto=https"},
		{"X-Forwarded-Scheme", "https"},
		{"X-Forwarded-Ssl", "on"},
		{"X-Forwarded-For", "192.0.2.1"},
		{"X-Forwarded-For", ""},
		{"User-Agent", "curl/8.0"},
	} {
		u.throughProxy("http").with(headers...).expect(200, "GET", file, "")
	}
	u.throughProxy("http").expect(307, "GET", file, "")
	for _, set := range []string{trustHeaders, "log.trusted_proxies=[192.0.2.1/32]"} {
		u := startNode(t, discardLog(), append(slices.Clone(redirectLocalClients), set)...).user().as("p", memberRoles)
		u.throughProxy("http").expect(200, "GET", u.upload("", "data")+"/file", "")
	}
}

func TestNodeOnHypervisorIsNoTarget(t *testing.T) {
	u := startChanged(t, discardLog(), "", redirectLocalClients, Reload{}, func(n *Node) { n.config.Node.Role = "client" }).user()
	u.throughProxy("http").expect(200, "GET", u.upload("", "data")+"/file", "")
}

// Many programs that read links offer a coding and don't decode it.
func TestLinksAreNeverCompressed(t *testing.T) {
	u := startNode(t, discardLog(), "api.compress_downloads=[zstd]", "links.keys=["+strings.Repeat("k", 32)+"]").user()
	disk := strings.Repeat("disk", 1<<18)
	img, client := u.upload("", disk), u.with("User-Agent", "python-glanceclient", "Accept-Encoding", "zstd")
	testkit.WaitUntil(t, "other downloads are compressed", func() bool {
		return client.send("GET", img+"/file", "").header.Get("Content-Encoding") == "zstd"
	})
	for _, query := range []string{"", "?raw=true"} {
		link := u.show("/glimpse/v1/images/" + path.Base(img) + "/link" + query)["temp_url"].(string)
		if client.expect(200, "GET", strings.TrimPrefix(link, u.url), "") != disk {
			t.Errorf("link%s gives other data", query)
		}
	}
}

// Without a hash, a client would not notice wrong data from a compression.
func TestImageWithoutHashIsNotCompressed(t *testing.T) {
	dir, id, disk := t.TempDir(), uuid.New().String(), strings.Repeat("disk", 1<<18)
	n := startNode(t, discardLog(), "api.compress_downloads=[zstd]", "stores.main.path="+dir)
	testkit.Must(t, n.runner.Pause(t.Context(), "hash-queue")) // it could add the hash before the download
	at := image.LocationIn("main", secret.Text("file://"+writeTestFile(t, dir, id, disk)))
	at.Status = "active"
	_, err := n.db.Images.Create(t.Context(), image.Image{
		ID: id, Status: image.Active, Visibility: image.Public, DiskFormat: new("raw"), Size: new(int64(len(disk))),
		Locations: []image.Location{at},
	})
	testkit.Must(t, err)
	client := n.user().with("User-Agent", "python-glanceclient", "Accept-Encoding", "zstd")
	if client.expect(200, "GET", "/v2/images/"+id+"/file", "") != disk {
		t.Error("the client gets other bytes")
	}
}
