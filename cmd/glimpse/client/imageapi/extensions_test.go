package imageapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestOnlyInvalidTokenCausesAnotherLogin(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := r.Header.Get("X-Auth-Token")
		if token == "expired" || token == "restricted" && !strings.HasPrefix(r.URL.Path, "/v2/") {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	for token, want := range map[string]string{"expired": "new", "restricted": "restricted"} {
		renew := func(context.Context, string) (string, error) { return "new", nil }
		s := &Session{Endpoint: server.URL, http: server.Client(), token: token, renew: renew}
		_, err := s.fetchOptional(t.Context(), "nodes")
		testkit.Must(t, err)
		if s.token != want {
			t.Errorf("%s: the token is %q", token, s.token)
		}
	}
}
