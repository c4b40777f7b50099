package identity

import (
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/bench/testkit"
)

// fakeKeystone checks the password and the token of the service user, and knows only the tokens that a test adds.
type fakeKeystone struct {
	*httptest.Server
	protocol fakekeystone.Keystone

	mu           sync.Mutex
	tokens       map[string]fakekeystone.Token
	serviceToken string // current token of the service user
	validations  []*http.Request
	handler      http.HandlerFunc // handles validations if not nil
	password     string
	lastLogin    string
	catalog      []any  // catalog in the response to a login
	pathPrefix   string // path before /v3 for validations
}

func newFakeKeystone(t *testing.T) *fakeKeystone {
	f := &fakeKeystone{tokens: map[string]fakekeystone.Token{}, password: "pa55word"}
	f.protocol = fakekeystone.Keystone{Issue: f.issue, Describe: f.describe, EchoLogins: true}
	f.Server = httptest.NewServer(f)
	t.Cleanup(f.Close)
	return f
}

func (f *fakeKeystone) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	instead := f.handler
	f.mu.Unlock()
	if r.Method == http.MethodGet && instead != nil {
		instead(w, r)
		return
	}
	f.protocol.ServeHTTP(w, r)
}

func (f *fakeKeystone) issue(l fakekeystone.Login) (string, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastLogin = l.Text
	switch {
	case l.Request.URL.Path != "/v3/auth/tokens":
		return "", http.StatusTeapot
	case !strings.Contains(l.Text, f.password):
		return "", http.StatusUnauthorized
	}
	f.serviceToken = fmt.Sprint("service-", l.Number)
	return f.serviceToken, 0
}

func (f *fakeKeystone) describe(r *http.Request, token string) (fakekeystone.Token, int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case r.Method == http.MethodPost:
		return fakekeystone.Token{"catalog": f.catalog}, 0
	case r.URL.Path != f.pathPrefix+"/v3/auth/tokens":
		return nil, http.StatusTeapot
	case r.Header.Get("X-Auth-Token") != f.serviceToken || f.serviceToken == "":
		return nil, http.StatusUnauthorized
	}
	f.validations = append(f.validations, r)
	content, ok := f.tokens[token]
	if ok && r.URL.Query().Get("allow_expired") == "" {
		at, _ := time.Parse(time.RFC3339Nano, content["expires_at"].(string))
		ok = at.After(time.Now())
	}
	if !ok {
		return nil, http.StatusNotFound
	}
	return content, 0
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
