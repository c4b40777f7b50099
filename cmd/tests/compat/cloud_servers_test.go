//go:build servers

package compat

import (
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

	"glimpse/bench/fakekeystone"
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
		keystone := c.newKeystone(name)
		mux.Handle("GET /identity/{$}", keystone)
		mux.Handle("/identity/v3/auth/tokens", keystone)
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

func (c *cloud) newKeystone(name string) *fakekeystone.Keystone {
	check := func(login string) (refusal int) {
		c.note("to " + name + " the login " + login)
		if strings.Contains(login, "wrong") {
			return http.StatusUnauthorized
		}
		return 0
	}
	issue := func(l fakekeystone.Login) (string, int) {
		return "of " + name, check(strings.ReplaceAll(fmt.Sprint(l.Auth), "map[", "["))
	}
	describe := func(r *http.Request, token string) (content fakekeystone.Token, refusal int) {
		if r.Method == http.MethodGet { // a client asks for the catalog of its token
			refusal = check(token)
		}
		var endpoints []any
		for _, region := range []string{"one", "two"} {
			for _, kind := range []string{"public", "internal", "admin"} {
				at := fakekeystone.Origin(r) + "/" + region + "/" + kind
				endpoints = append(endpoints, fakekeystone.Endpoint(region, kind, at))
			}
		}
		return fakekeystone.Token{
			"user": map[string]string{"id": "u"}, "project": map[string]string{"id": "p"},
			"catalog": []any{fakekeystone.Service("image", "glance", endpoints...)},
		}, refusal
	}
	return &fakekeystone.Keystone{Issue: issue, Describe: describe}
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
