package open

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/backends/driver"
	"glimpse/bench/testkit"
)

func TestStoresUseTheirProxy(t *testing.T) {
	var asked, direct atomic.Int32
	count := func(n *atomic.Int32) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			n.Add(1)
			w.WriteHeader(http.StatusForbidden)
		}))
		t.Cleanup(s.Close)
		return s.URL
	}
	proxy, server := strings.Replace(count(&asked), "//", "//user:sesame@", 1), count(&direct)
	for _, text := range []string{
		"type: s3, bucket: images, access_key: a, secret_key: b, endpoint: '" + server + "'",
		"type: swift, user: 'p:u', key: k, auth_url: '" + server + "'",
	} {
		if _, err := Decode("s", keys(t, "{"+text+", proxy: 'user:sesame@proxy'}"), driver.Dirs{}); err == nil || strings.Contains(err.Error(), "sesame") {
			t.Errorf("an invalid proxy: %v", err)
		}
		c, err := Decode("s", keys(t, "{"+text+", proxy: '"+proxy+"'}"), driver.Dirs{})
		testkit.Must(t, err)
		s, err := Open(t.Context(), "s", c)
		testkit.Must(t, err)
		before := asked.Load()
		w, err := s.Create(t.Context(), "key", 1)
		if err == nil {
			_, _ = s.Stat(t.Context(), w.Locator())
			_ = w.Cancel()
		}
		if asked.Load() == before || direct.Load() > 0 {
			t.Errorf("%s: %d requests at the proxy, %d at the server", text, asked.Load()-before, direct.Load())
		}
		testkit.Must(t, s.Close())
	}
}
