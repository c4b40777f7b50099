package fetch

import (
	"errors"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"

	"glimpse/backends/httpread"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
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

// Tasks show the message of an error, and the log shows its cause too.
func TestErrorsNameProxyAsCauseButNotItsAddress(t *testing.T) {
	proxy := serve(t, 0, func(_ *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		status, _ := strconv.Atoi(r.Host[1:4])
		w.Header().Set("Location", "http://127.0.0.1/login")
		w.WriteHeader(status)
	})
	c := New(Rules{
		Proxy:        httpread.Proxy(strings.Replace(proxy.URL, "//", "//user:sesame@", 1)),
		AllowedHosts: []string{"s302.test", "s403.test", "s404.test", "s407.test", "s503.test"},
	}, Limits{})
	defer c.Close()
	check := func(uri, want string, kind image.Kind) {
		t.Helper()
		_, err := read(t, c, uri)
		known, ok := errors.AsType[*image.Error](err)
		if problem := checkError(err, want); problem != "" || !ok || known.Kind != kind || strings.Contains(known.Msg, "127.0.0.1") {
			t.Errorf("%s: %v; %s", uri, err, problem)
		}
	}
	check("https://s407.test", "the proxy wants a login", image.Invalid)
	check("http://s407.test", "the proxy wants a login", image.Invalid)
	check("https://s403.test", "the proxy refuses the request (403", image.Invalid)
	check("http://s403.test", "The server or the proxy answered 403", image.Invalid)
	check("http://s404.test", "The server answered 404", image.Invalid)
	check("https://s503.test", "the proxy can't reach the server", image.Unavailable)
	check("http://s302.test", "forbids this host", image.Invalid)
	proxy.Close()
	c.Close()
	check("https://s403.test", "The proxy can't be reached", image.Unavailable)
}

func TestRefusalOfSOCKSProxyIsNamed(t *testing.T) {
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var server sync.WaitGroup
	defer server.Wait()
	defer listener.Close()
	server.Go(func() {
		if conn, err := listener.Accept(); err == nil {
			defer conn.Close()
			_, _ = conn.Write([]byte{5, 0xff}) // accepts no method of login
			_, _ = io.Copy(io.Discard, conn)
		}
	})
	c := New(Rules{Proxy: httpread.Proxy("socks5://user:sesame@" + listener.Addr().String()), AllowedHosts: []string{"a.test"}}, Limits{})
	defer c.Close()
	_, err = read(t, c, "http://a.test")
	if known, ok := errors.AsType[*image.Error](err); !ok || !strings.Contains(known.Msg, "proxy") || strings.Contains(known.Msg, "127.0.0.1") {
		t.Errorf("got %v", err)
	}
}
