package status

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestStatusPageRunsOnlyItsOwnScripts(t *testing.T) {
	mux := http.NewServeMux()
	sampleCluster(t, &sample{}).Register(mux)
	for path, kind := range map[string]string{"/": "text/html", "/status/page.js": "text/javascript", "/status/page.css": "text/css", "/status.json": "application/json"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		if w.Code != 200 || !strings.HasPrefix(w.Header().Get("Content-Type"), kind) || !strings.Contains(w.Header().Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: %d %v", path, w.Code, w.Header())
		}
	}
}
