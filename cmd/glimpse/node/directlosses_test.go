package node

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/registry/base/pemfile"
)

func TestLostLargePacketsFailNoDownloadOfNova(t *testing.T) {
	t.Parallel()
	cert, key := testenv.Certificate(t)
	var clients sync.WaitGroup // each one waits for seconds
	var checks []func()
	for name, c := range map[string]struct {
		scheme string
		size   int
		closes bool
		curve  tls.CurveID // decides whether the handshake needs a large packet
	}{
		"large image":                    {scheme: "http", size: 8 << 20},
		"small image, closed connection": {scheme: "http", size: 4000, closes: true},
		"small handshake":                {scheme: "https", size: 4000, curve: tls.X25519},
		"large handshake":                {scheme: "https", size: 4000, curve: tls.X25519MLKEM768},
	} {
		n := startNode(t, discardLog(), append(slices.Clone(redirectLocalClients), "listen.api="+testenv.FreeAddress(t),
			"listen.tls.address="+testenv.FreeAddress(t), "listen.tls.cert="+cert, "listen.tls.key="+key)...)
		file := n.user().upload("", strings.Repeat("x", c.size)) + "/file"
		nova := n.user().throughProxy(c.scheme).with("X-Forwarded-For", "127.0.0.1")
		trust, err := pemfile.ClientTLS(cert, "", "")
		testkit.Must(t, err)
		trust.CurvePreferences = []tls.CurveID{c.curve}
		lossy := http.Client{Timeout: time.Minute, Transport: &http.Transport{
			TLSClientConfig: trust, DisableKeepAlives: c.closes, DialContext: (&net.Dialer{Control: testkit.LoseLargePackets}).DialContext,
		}}
		q, err := http.NewRequest("GET", nova.send("GET", file, "").header.Get("Location"), nil)
		testkit.Must(t, err)
		q.Header.Set("User-Agent", "python-glanceclient")
		clients.Go(func() {
			if _, err := lossy.Do(q); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("%s: the client got no reset before the header: %v", name, err)
			}
		})
		checks = append(checks, func() {
			if got := nova.boot(file, cert); got != "balancer" {
				t.Errorf("%s: %s serves the repetition", name, got)
			}
			if p := n.direct.Problems(); len(p) != 1 || !strings.Contains(p[0].Cause, "large packets") {
				t.Errorf("%s: %q", name, p)
			}
		})
	}
	clients.Wait()
	for _, check := range checks {
		check()
	}
}
