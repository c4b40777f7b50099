//go:build servers

package api

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// The name resolves to an allowed address when the location is added, and to an internal
// address later.
func TestDNSRebindingIsBlocked(t *testing.T) {
	ip := testenv.NonLoopbackAddress(t)
	s := newWebNode(t, func(c *Config) { c.ShowMultipleLocations = true })
	var hits atomic.Int64
	ln, err := net.Listen("tcp4", ":0")
	testkit.Must(t, err)
	web := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hits.Add(1)
		w.Header().Set("Connection", "close") // each request needs a new connection and a new DNS query
		_, _ = w.Write([]byte("secret"))
	}))
	web.Listener.Close()
	web.Listener = ln
	web.Start()
	defer web.Close()
	_, port, err := net.SplitHostPort(ln.Addr().String())
	testkit.Must(t, err)
	at := "http://rebind.example:" + port + "/image"

	n := testenv.FakeDNS(t, ip)
	id := s.newImage(memberToken, "")
	s.checkCode("an address outside", s.patchAddLocation(memberToken, id, at), 200)
	if hits.Load() == 0 || n.Queries() == 0 {
		t.Fatalf("%d requests after %d look-ups", hits.Load(), n.Queries())
	}
	// With a broken guard, these addresses would still lead only to this test. The tests of the guard have the other kinds.
	for what, now := range map[string][]net.IP{
		"loopback": {net.IPv4(127, 0, 0, 1)}, "two": {net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 3)},
	} {
		n.SetAddresses(now...)
		before, asked := hits.Load(), n.Queries()
		r := s.get(memberToken, "/v2/images/"+id+"/file")
		if r.code != 503 || strings.Contains(string(r.body), "secret") {
			t.Errorf("%s: %d %s", what, r.code, r.body)
		}
		s.checkCode(what, s.patchAddLocation(memberToken, s.newImage(memberToken, ""), at), 400)
		if hits.Load() != before || n.Queries() == asked {
			t.Errorf("%s: %d requests arrived after %d DNS queries", what, hits.Load()-before, n.Queries()-asked)
		}
	}
	t.Logf("%d look-ups were answered", n.Queries())
}
