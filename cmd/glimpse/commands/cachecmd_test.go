package commands

import (
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"uuid"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// Without a running node, the list has only the queued and the pinned images.
func TestCacheListNamesQueuedImagesAndZones(t *testing.T) {
	url := "sqlite:" + filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(strings.TrimPrefix(url, "sqlite:")))
	db, err := sqlstore.Open(t.Context(), sqlstore.Config{URL: url})
	testkit.Must(t, err)
	defer db.Close()
	create := func(name string) string {
		m, err := db.Images.Create(t.Context(), image.Image{ID: uuid.New().String(), Name: &name, Status: image.Queued, Visibility: image.Private})
		testkit.Must(t, err)
		return m.ID
	}
	waiting, both, pinned := create("debian"), create("fedora"), create("ubuntu")
	testkit.Must(t, db.Caches.QueueImage(t.Context(), waiting, 0, "west", "east"))
	testkit.Must(t, db.Caches.QueueImage(t.Context(), both, 0, "west"))
	testkit.Must(t, db.Caches.QueueImage(t.Context(), both, 0))
	testkit.Must(t, db.Caches.PinImage(t.Context(), pinned))
	idle := create("arch")
	testkit.Must(t, db.Caches.PinImage(t.Context(), idle))
	_, err = db.Caches.UnqueueImages(t.Context(), idle)
	testkit.Must(t, err)
	code, out, errs := runCommand("cache", "list", "--set", "registry.url="+url, "--set", "data_dir="+t.TempDir(), "--set", "listen.ops=127.0.0.1:1")
	for _, want := range []string{"debian", "queued for east, west", "queued for any zone, west", "ubuntu", "queued, pinned", "arch", "not cached, pinned"} {
		if code != 0 || !strings.Contains(out, want) {
			t.Errorf("%q is missing: %d %s%s", want, code, out, errs)
		}
	}
}

// Nodes with listen.ops_tls accept only commands with a client certificate.
func TestCommandsReadCachesWithClientCertificate(t *testing.T) {
	cert, key := testenv.Certificate(t)
	pair, err := tls.LoadX509KeyPair(cert, key)
	testkit.Must(t, err)
	var hasDatabase atomic.Bool
	n := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if hasDatabase.Load() {
			http.NotFound(w, r)
			return
		}
		_, _ = io.WriteString(w, map[string]string{"/cache/images": `[{"id":"x"}]`}[r.URL.Path])
	}))
	n.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{pair}, ClientAuth: tls.RequireAnyClientCert}
	n.StartTLS()
	defer n.Close()
	url := "sqlite:" + filepath.Join(sqltest.MemoryDir(t), "registry.db")
	testkit.Must(t, sqltest.CreateDatabase(strings.TrimPrefix(url, "sqlite:")))
	sets := []string{"--set", "data_dir=" + t.TempDir(), "--set", "listen.ops=" + n.Listener.Addr().String(), "--set", "listen.ops_tls.cert=" + cert, "--set", "listen.ops_tls.key=" + key, "--set", "listen.ops_tls.client_ca=" + cert}
	files := []string{"--cacert", cert, "--client-cert", cert, "--client-key", key}

	for _, command := range []string{"db check", "cache list", "cache prune", "cache remove --all"} {
		if code, out, errs := runCommand(slices.Concat(strings.Fields(command), []string{"--set", "registry.url=" + url}, sets)...); code != 0 {
			t.Error(command, "needs the certificate, although it has the database:", out, errs)
		}
	}
	list := slices.Concat([]string{"cache", "list", "--set", "registry.url=http://127.0.0.1:1"}, sets, files)
	if code, out, errs := runCommand(list...); code != 0 || !strings.Contains(out, "x") {
		t.Error(code, out, errs)
	}
	hasDatabase.Store(true)
	for at, want := range map[string]int{n.Listener.Addr().String(): 0, "127.0.0.1:1": 1} {
		if code, out, errs := runCommand(slices.Concat([]string{"cache", "list", "--set", "registry.url=" + url, "--at", at}, sets, files)...); code != want {
			t.Error(at, code, out, errs)
		}
	}
}

func TestEmptyCachePassesVerification(t *testing.T) {
	startTestNode(t).operator("cache verify", 0, "0 B read, 0 chunks damaged")
}
