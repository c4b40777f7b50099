package web

import (
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/backends"
	"glimpse/backends/httpread"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestPatternsAllowNoLocalAddressBehindProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer proxy.Close()
	s, err := Open(Config{Proxy: httpread.Proxy(proxy.URL), AllowedHosts: []string{"*.example.test"}})
	testkit.Must(t, err)
	defer s.Close()
	dns, at := testenv.FakeDNS(t), backends.NewLocator("http://a.example.test/disk")
	_, err = s.Stat(t.Context(), at)
	testkit.Must(t, err)
	dns.SetAddresses(net.IPv4(127, 0, 0, 1))
	if _, err := s.Stat(t.Context(), at); !errors.Is(err, httpread.ErrForbidden) {
		t.Errorf("got %v", err)
	}
}
