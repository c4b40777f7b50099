package signature

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"uuid"

	"glimpse/proxy/access/identity"
	"glimpse/registry/base/secret"
)

// keyManager answers as Keystone and Barbican do. It has one certificate, at /v1.
func keyManager(t *testing.T) *httptest.Server {
	t.Helper()
	mux := http.NewServeMux()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Auth-Token") != "users-token" {
			http.Error(w, "the body repeats users-token", http.StatusUnauthorized)
			return
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	answer := func(path, text string, args ...any) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, text, args...) })
	}
	answer("/v3/auth/catalog", `{"catalog": [{"type": "image", "endpoints": [{"interface": "internal", "region": "one", "url": "http://127.0.0.1:1"}]},
		{"type": "key-manager", "endpoints": [{"interface": "public", "region": "one", "url": "http://127.0.0.1:1"},
		{"interface": "internal", "region": "two", "url": "http://127.0.0.1:1"}, {"interface": "internal", "region": "one", "url": "%s/"}]}]}`, s.URL)
	answer("/v1/secrets/"+certificateID, `{"secret_type": "certificate", "content_types": {"default": "text/plain"}}`)
	mux.HandleFunc("GET /v1/secrets/"+certificateID+"/payload", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Accept") != "text/plain" {
			w.WriteHeader(http.StatusNotAcceptable)
		}
		fmt.Fprint(w, "the certificate")
	})
	answer("/v1/secrets/"+opaqueID, `{"secret_type": "opaque", "content_types": {"default": "text/plain"}}`)
	mux.HandleFunc("GET /v1/secrets/"+movedID, func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, "/v1/secrets/"+certificateID, http.StatusFound)
	})
	return s
}

const (
	opaqueID = "b5e2f5f6-3d2e-4a3b-9c1d-0f1e2d3c4b5a"
	movedID  = "c5e2f5f6-3d2e-4a3b-9c1d-0f1e2d3c4b5a"
)

func TestBarbicanGetsTokenOfUser(t *testing.T) {
	s := keyManager(t)
	client := s.Client()
	client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	byCatalog := Barbican{Catalog: identity.Catalog{HTTP: client, AuthURL: s.URL + "/v3/"}, Interface: "internal", Region: "one"}
	for name, c := range map[string]struct {
		source          Barbican
		id, token, want string
	}{
		"from the catalog":           {byCatalog, certificateID, "users-token", "the certificate"},
		"from an endpoint":           {Barbican{Endpoint: s.URL}, certificateID, "users-token", "the certificate"},
		"from an endpoint with v1":   {Barbican{Endpoint: s.URL + "/v1"}, certificateID, "users-token", "the certificate"},
		"unknown certificate":        {byCatalog, "d5e2f5f6-3d2e-4a3b-9c1d-0f1e2d3c4b5a", "users-token", "it was not found"},
		"other kind of secret":       {byCatalog, opaqueID, "users-token", "it can't be read from the key manager"},
		"redirect":                   {byCatalog, movedID, "users-token", "it can't be read from the key manager"},
		"token that is refused":      {byCatalog, certificateID, "secret-token", "it can't be read from the key manager"},
		"region without key manager": {Barbican{Catalog: identity.Catalog{HTTP: client, AuthURL: s.URL}, Interface: "internal", Region: "three"}, certificateID, "users-token", "it can't be read from the key manager"},
		"no Keystone":                {Barbican{}, certificateID, "users-token", "it can't be read from the key manager"},
	} {
		var log bytes.Buffer
		c.source.HTTP, c.source.Log = client, slog.New(slog.NewTextHandler(&log, nil))
		b, err := c.source.Certificate(t.Context(), uuid.MustParse(c.id), secret.Text(c.token))
		got := string(b)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q (%s)", name, got, c.want, &log)
		}
		if strings.Contains(log.String()+got, "-token") {
			t.Errorf("%s: the token is in the log: %s", name, &log)
		}
	}
}
