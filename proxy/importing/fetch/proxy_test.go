package fetch

import (
	"net/http"
	"strings"
	"testing"

	"glimpse/backends/httpread"
	"glimpse/bench/testkit"
)

func TestRulesHoldBehindProxy(t *testing.T) {
	internal := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) { s.send(w, r, -1) })
	proxy := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		if to := r.URL.Query().Get("to"); to != "" {
			http.Redirect(w, r, to, http.StatusFound)
			return
		}
		s.send(w, r, -1)
	})
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("http_proxy", proxy.URL)
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")
	unknown := "http://" + strings.Repeat("a", 64) + ".invalid" // too long for a DNS query
	for _, setting := range []httpread.Proxy{httpread.Proxy(proxy.URL), httpread.ProxyFromEnvironment} {
		c := New(Rules{Proxy: setting}, Limits{})
		defer c.Close()
		c.guard.AllowHost("mirror.invalid") // a list in the rules would refuse all other hosts before the guard sees them
		_, err := read(t, c, "http://mirror.invalid/image")
		testkit.Must(t, err)
		for _, refused := range []string{internal.URL, proxy.URL, unknown} {
			before := proxy.requests()
			for _, uri := range []string{refused, "http://mirror.invalid/?to=" + refused} {
				if _, err := read(t, c, uri); err == nil || !strings.Contains(err.Error(), "no address that may be used") {
					t.Errorf("%s, %s: got %v", setting, uri, err)
				}
			}
			if n := proxy.requests() - before; n != 1 {
				t.Errorf("%s, %s: the proxy got %d requests, want only the one for the redirect", setting, refused, n)
			}
		}
	}
	if internal.requests() > 0 {
		t.Error("a request has reached the local machine")
	}
}
