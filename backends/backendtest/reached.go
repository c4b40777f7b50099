package backendtest

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// userURLs build location URLs with a given scheme and address.
var userURLs = []func(scheme, addr string) string{
	func(scheme, addr string) string { return scheme + "://" + addr + "/container/key" },
	func(scheme, addr string) string { return scheme + "://" + addr + "/v1/AUTH_project/container/key" },
	func(scheme, addr string) string { return scheme + "://user:secret@" + addr + "/container/key" },
	func(scheme, addr string) string {
		return scheme + "://project%3Auser:secret@" + addr + "/v3/container/key"
	},
	func(scheme, addr string) string { return scheme + "://user@" + addr + "/key" },
	func(scheme, addr string) string { return scheme + "://" + addr },
}

// FindReachedURLs returns the location URLs that connect a store to the local machine, which its configuration must
// not allow. There must be none for stores that accept locations from users.
func FindReachedURLs(t *testing.T, s backends.Store, schemes []string) (urls []string) {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var hits atomic.Int64
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			hits.Add(1)
			c.Close()
		}
	}()
	defer func() { l.Close(); <-done }()
	_, port, err := net.SplitHostPort(l.Addr().String())
	testkit.Must(t, err)
	for _, scheme := range schemes {
		for _, host := range []string{"127.0.0.1", "localhost", "[::ffff:127.0.0.1]"} {
			for _, url := range userURLs {
				text := url(scheme, host+":"+port)
				before := hits.Load()
				callStore(t, s, backends.NewLocator(text))
				if hits.Load() > before {
					urls = append(urls, text)
				}
			}
		}
	}
	return urls
}

// callStore makes the calls for a location that is added, read and deleted.
func callStore(t *testing.T, s backends.Store, at backends.Locator) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, _ = s.Stat(ctx, at)
	if r, err := s.Open(ctx, at, "", 0, 1); err == nil {
		_, _ = r.Read(make([]byte, 1))
		r.Close()
	}
	if !s.Caps().ReadOnly {
		_ = s.Delete(ctx, at)
	}
}
