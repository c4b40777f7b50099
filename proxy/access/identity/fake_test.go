package identity

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

// fakeKeystone implements the login and the validation of Keystone.
type fakeKeystone struct {
	*httptest.Server
	mu           sync.Mutex
	tokens       map[string]map[string]any // the field "token" of the response, by token
	serviceToken string                    // current token of the service user
	logins       int
	validations  []*http.Request
	handler      http.HandlerFunc // handles validations if not nil
	password     string
	lastLogin    string // body of the last login
	catalog      []any  // catalog in the response to a login
	pathPrefix   string // path before /v3 for validations
}

func newFakeKeystone(t *testing.T) *fakeKeystone {
	f := &fakeKeystone{tokens: map[string]map[string]any{}, password: "pa55word"}
	f.Server = httptest.NewServer(f)
	t.Cleanup(f.Close)
	return f
}

func (f *fakeKeystone) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	f.mu.Lock()
	instead := f.handler
	f.mu.Unlock()
	if r.Method == http.MethodGet && instead != nil {
		instead(w, r)
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case r.Method == http.MethodPost && r.URL.Path == "/v3/auth/tokens":
		f.logins++
		f.lastLogin = string(body)
		if !bytes.Contains(body, []byte(f.password)) {
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error": {"message": "you sent %s"}}`, strings.ReplaceAll(string(body), `"`, "'"))
			return
		}
		f.serviceToken = fmt.Sprint("service-", f.logins)
		w.Header().Set("X-Subject-Token", f.serviceToken)
		w.WriteHeader(http.StatusCreated)
		json.NewEncoder(w).Encode(map[string]any{"token": map[string]any{"expires_at": "2100-01-01T00:00:00.000000Z", "catalog": f.catalog}})
	case r.URL.Path != f.pathPrefix+"/v3/auth/tokens":
		w.WriteHeader(http.StatusTeapot)
	case r.Header.Get("X-Auth-Token") != f.serviceToken || f.serviceToken == "":
		w.WriteHeader(http.StatusUnauthorized)
	default:
		f.validations = append(f.validations, r)
		f.respond(w, r)
	}
}

func (f *fakeKeystone) respond(w http.ResponseWriter, r *http.Request) {
	tok, ok := f.tokens[r.Header.Get("X-Subject-Token")]
	if ok && r.URL.Query().Get("allow_expired") == "" {
		at, _ := time.Parse(time.RFC3339Nano, tok["expires_at"].(string))
		ok = at.After(time.Now())
	}
	if !ok {
		w.WriteHeader(http.StatusNotFound)
		io.WriteString(w, `{"error":{"code":404,"message":"Could not recognize Fernet token","title":"Not Found"}}`)
		return
	}
	json.NewEncoder(w).Encode(map[string]any{"token": tok})
}

func (f *fakeKeystone) addToken(token string, life time.Duration, more map[string]any, roles ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	tok := map[string]any{
		"expires_at": time.Now().Add(life).UTC().Format("2006-01-02T15:04:05.000000Z"),
		"user":       map[string]any{"id": "u-" + token, "name": "U", "domain": map[string]any{"id": "ud"}},
		"project":    map[string]any{"id": "p", "name": "P", "domain": map[string]any{"id": "pd"}},
	}
	var rs []any
	for _, r := range roles {
		rs = append(rs, map[string]any{"id": "x", "name": r})
	}
	tok["roles"] = rs
	maps.Copy(tok, more)
	f.tokens[token] = tok
}

func (f *fakeKeystone) setHandler(h http.HandlerFunc) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.handler = h
}

// validationCount returns the number of validations.
func (f *fakeKeystone) validationCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.validations)
}

func (f *fakeKeystone) config() KeystoneConfig {
	return KeystoneConfig{
		AuthURL: f.URL, Username: "glance", Password: "pa55word", ProjectName: "service", UserDomainName: "Default", ProjectDomainName: "Default",
		Interface: "internal", TokenCacheTime: 5 * time.Minute, ServiceTokenRoles: []string{"Service"}, ServiceTokenRolesRequired: true,
		OutageGrace: 5 * time.Minute, Log: slog.New(slog.DiscardHandler),
	}
}

func newAuth(t *testing.T, c KeystoneConfig) *KeystoneAuth {
	t.Helper()
	k, err := Keystone(t.Context(), c)
	testkit.Must(t, err)
	t.Cleanup(func() { k.Close() })
	k.validator.cachedTokenTimeout = time.Minute // a slow test machine must not look like a slow Keystone
	return k
}

// ageCache makes the cached responses for the tokens older.
func ageCache(k *KeystoneAuth, by time.Duration, tokens ...string) {
	v := k.validator
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, token := range tokens {
		for _, key := range []tokenKey{newTokenKey(token, false), newTokenKey(token, true)} {
			for _, cache := range []*tokenCache{v.validTokens, v.invalidTokens} {
				if e, ok := cache.Get(key); ok {
					e.requestedAt = e.requestedAt.Add(-by)
					cache.Set(key, e)
				}
			}
		}
	}
}
