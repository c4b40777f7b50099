package node

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"glimpse/cmd/glimpse/ops/opsapi"
)

func TestOperatorCommandsRefuseInvalidRequests(t *testing.T) {
	mux := http.NewServeMux()
	new(Node).registerClusterCommands(mux)
	cacheVerification{}.registerHandlers(mux)
	new(upstreamCache).registerCachedImages(mux)
	for _, c := range []struct {
		path, body string
		want       int
	}{
		{"/cluster/drain", `{"within": "soon"}`, 400},
		{"/cluster/drain", `{"within": "-1s"}`, 400},
		{"/cluster/drain", "", 400},
		{opsapi.VerificationPath, "", 409}, // the configuration disables it
		{opsapi.CachedImagesPath, "{}", 409},
	} {
		r := httptest.NewRequestWithContext(t.Context(), "POST", c.path, strings.NewReader(c.body))
		r.Header.Set("Content-Type", "application/json")
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		if w.Code != c.want {
			t.Errorf("%s %s: %d %s, want %d", c.path, c.body, w.Code, w.Body, c.want)
		}
	}
}
