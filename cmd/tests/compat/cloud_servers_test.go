//go:build servers

package compat

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

// cloud notes who receives which credentials, which a real Keystone does not tell. Its servers are:
//
//	PRODUCTION, STAGING  a Keystone at /identity, and Image APIs at /REGION/INTERFACE that forward to one node
//	SECURE               the same with TLS
//	MIRROR               a web server with the shared files
//
// A Keystone accepts all credentials except those with the word "wrong". Its tokens name the Keystone.
type cloud struct {
	servers map[string]*httptest.Server
	ca      string // file with the certificate of SECURE

	mu       sync.Mutex
	requests facts
}

func startCloud(t *testing.T, node, files string) *cloud {
	c := &cloud{requests: facts{}, ca: filepath.Join(t.TempDir(), "ca.pem")}
	c.servers = map[string]*httptest.Server{"MIRROR": httptest.NewServer(http.FileServer(http.Dir(files)))}
	t.Cleanup(c.servers["MIRROR"].Close)
	silent := log.New(io.Discard, "", 0)
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node})
	forward.Transport, forward.ErrorLog = &http.Transport{DisableKeepAlives: true}, silent
	for _, name := range []string{"PRODUCTION", "STAGING", "SECURE"} {
		mux := http.NewServeMux()
		s := httptest.NewUnstartedServer(mux)
		mux.HandleFunc("GET /identity/{$}", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"versions": {"values": [{"id": "v3.14", "status": "stable", "links": [{"rel": "self", "href": %q}]}]}}`,
				s.URL+"/identity/v3/")
		})
		mux.HandleFunc("/identity/v3/auth/tokens", func(w http.ResponseWriter, r *http.Request) { c.issueToken(w, r, name, s.URL) })
		mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
			parts := append(strings.SplitN(r.URL.Path, "/", 4), "", "")
			endpoint := strings.Join(parts[:3], "/")
			c.note(fmt.Sprintf("to %s%s the token %q", name, endpoint, r.Header.Get("X-Auth-Token")))
			http.StripPrefix(endpoint, forward).ServeHTTP(w, r)
		})
		if s.Config.ErrorLog = silent; name == "SECURE" {
			s.StartTLS()
			write(t, c.ca, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
		} else {
			s.Start()
		}
		t.Cleanup(s.Close)
		c.servers[name] = s
	}
	return c
}

func (c *cloud) issueToken(w http.ResponseWriter, r *http.Request, name, base string) {
	var body struct{ Auth any }
	_ = json.NewDecoder(r.Body).Decode(&body) // an invalid body is noted as <nil>
	login := strings.ReplaceAll(fmt.Sprint(body.Auth), "map[", "[")
	status := http.StatusCreated
	if r.Method == http.MethodGet { // a client asks for the catalog of its token
		login, status = r.Header.Get("X-Subject-Token"), http.StatusOK
	}
	c.note("to " + name + " the login " + login)
	w.Header().Set("Content-Type", jsonMedia)
	if strings.Contains(login, "wrong") {
		http.Error(w, "{}", http.StatusUnauthorized)
		return
	}
	var endpoints []string
	for _, region := range []string{"one", "two"} {
		for _, kind := range []string{"public", "internal", "admin"} {
			const form = `{"region_id": %q, "region": %[1]q, "interface": %q, "url": "%s/%[1]s/%[2]s"}`
			endpoints = append(endpoints, fmt.Sprintf(form, region, kind, base))
		}
	}
	w.Header().Set("X-Subject-Token", "of "+name)
	w.WriteHeader(status)
	fmt.Fprintf(w, `{"token": {"expires_at": "2100-01-01T00:00:00.000000Z", "user": {"id": "u"}, "project": {"id": "p"},
		"catalog": [{"type": "image", "name": "glance", "endpoints": [%s]}]}}`, strings.Join(endpoints, ", "))
}

func (c *cloud) note(request string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests["sends "+request] = "yes"
}

// addRequests adds the requests since its last call. The servers note a request before they answer it.
func (c *cloud) addRequests(f facts) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(f, c.requests)
	clear(c.requests)
}
