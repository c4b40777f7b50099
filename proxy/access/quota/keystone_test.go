package quota

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/fakekeystone"
	"glimpse/proxy/access/identity"
)

// keystoneWithLimit has one limit for its Image service.
type keystoneWithLimit struct {
	tokens   fakekeystone.Keystone
	service  atomic.Value // id of the Image service
	away     atomic.Bool  // it answers with 500
	requests atomic.Int64 // requests for limits
}

// start returns a client.
func (f *keystoneWithLimit) start(t *testing.T) *Keystone {
	t.Helper()
	f.service.Store("s1")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		answer := ""
		switch {
		case strings.HasSuffix(r.URL.Path, "/auth/tokens"):
			f.tokens.ServeHTTP(w, r)
			return
		case strings.HasSuffix(r.URL.Path, "/endpoints/e"):
			answer = fmt.Sprintf(`{"endpoint": {"service_id": %q}}`, f.service.Load())
		default:
			f.requests.Add(1)
			if f.away.Load() {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
			if r.URL.Query().Get("service_id") != f.service.Load() {
				answer = `{"registered_limits": [], "limits": []}`
				break
			}
			answer = `{"registered_limits": [{"resource_name": "image_count_total", "default_limit": 7}], "limits": []}`
		}
		_, _ = fmt.Fprint(w, answer)
	}))
	t.Cleanup(server.Close)
	k, err := NewKeystone(identity.KeystoneConfig{AuthURL: server.URL + "/v3", Username: "u", Password: "p", UserDomainName: "d", LimitEndpointID: "e"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	return k
}

// expectLimits reads the limits of several projects, and lets them expire.
func expectLimits(t *testing.T, k *Keystone, want Limits) {
	t.Helper()
	for _, project := range []string{"a", "b", "c"} {
		l, err := k.Limits(t.Context(), project)
		if err != nil || !maps.Equal(l, want) {
			t.Errorf("%s has the limits %v, %v", project, l, err)
		}
		k.cache.Add(project, cachedLimits{l, time.Time{}})
	}
}

func TestRefusedPasswordIsNotRepeatedForEachRequest(t *testing.T) {
	var f keystoneWithLimit
	k := f.start(t)
	f.tokens.FailWith(http.StatusUnauthorized)
	for range 5 {
		if _, err := k.Limits(t.Context(), "a"); err == nil {
			t.Fatal("there are limits without a login")
		}
	}
	if n := f.tokens.Logins(); n != 1 {
		t.Errorf("%d refused logins", n)
	}
	f.tokens.FailWith(0)
	k.SetCredentials(k.config)
	expectLimits(t, k, Limits{CountTotal: 7})
}

// A Keystone that hangs would otherwise delay every project for 10 seconds, again and again.
func TestKnownLimitsApplyAtOnceWhileKeystoneIsAway(t *testing.T) {
	var f keystoneWithLimit
	k := f.start(t)
	expectLimits(t, k, Limits{CountTotal: 7})
	f.away.Store(true)
	before := f.requests.Load()
	expectLimits(t, k, Limits{CountTotal: 7})
	expectLimits(t, k, Limits{CountTotal: 7})
	if n := f.requests.Load() - before; n != 1 {
		t.Errorf("%d requests to a Keystone that does not answer", n)
	}
}

func TestLimitsOfANewImageServiceAreFound(t *testing.T) {
	var f keystoneWithLimit
	k := f.start(t)
	expectLimits(t, k, Limits{CountTotal: 7})
	f.service.Store("s2")
	_, _ = k.Limits(t.Context(), "a") // finds no limits
	k.cache.Purge()
	expectLimits(t, k, Limits{CountTotal: 7})
}
