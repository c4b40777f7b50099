package api

import (
	"context"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/sending/direct"
)

func TestDownloadIsLoadBeforeItsFirstByte(t *testing.T) {
	n, data := newNode(t, nil), backendtest.MakeData(100_000)
	id := n.newImage(memberToken, "")
	n.store.Replace("direct", data)
	testkit.Must(t, n.setLocation(id, "mem://m/direct", int64(len(data))))
	release := n.origin.block()
	var client sync.WaitGroup
	client.Go(func() { n.get(memberToken, "/v2/images/"+id+"/file") })
	testkit.WaitUntil(t, "the waiting download counts", func() bool { return n.server.ActiveDownloads() == 1 })
	release()
	client.Wait()
	testkit.WaitUntil(t, "the ended download does not count", func() bool { return n.server.ActiveDownloads() == 0 })
}

func TestFirstByteIncludesWaitForRedirect(t *testing.T) {
	const delay = 200 * time.Millisecond
	waits := make(chan time.Duration, 10)
	n := newNode(t, func(c *Config) {
		c.Observer = channelObserver{waits: waits}
		c.StartTrace = func(ctx context.Context, _ string, h func(string) string) (context.Context, func([]slog.Attr)) {
			if h("X-Forwarded-For") != "" {
				time.Sleep(delay)
			}
			return ctx, nil
		}
		c.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}
		c.Direct = direct.New(direct.Config{
			Networks: []direct.Network{{Prefix: netip.MustParsePrefix("192.0.2.0/24")}}, Clients: []string{"agent"},
			Self: "n1", Auth: "keystone",
			Nodes:  func() []direct.Node { return []direct.Node{{ID: "n1"}} },
			IsZero: func(direct.Data, int64) bool { return false },
			Locate: func(direct.Data, int64) (bool, bool) { return true, true },
			Offer:  func() direct.Offer { return direct.Offer{Auth: "keystone", HTTP: "n1:80"} },
		})
	})
	file := "/v2/images/" + n.newActiveImage(memberToken, "", []byte("data")) + "/file"
	r := n.get(memberToken, file, "X-Forwarded-For", "192.0.2.1", "User-Agent", "agent", "X-Forwarded-Proto", "http")
	n.get(memberToken, strings.TrimPrefix(r.header.Get("Location"), "http://n1:80"))
	if r.code != 307 || len(waits) != 1 {
		t.Fatalf("status %d, and %d waits for one download", r.code, len(waits))
	}
	if got := <-waits; got < delay {
		t.Errorf("the wait is %v", got)
	}
}
