package backendtest

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"testing"

	"glimpse/backends"
	"glimpse/bench/testkit"
)

// StartCuttingProxy returns the address of a proxy that closes every connection after so many bytes.
func StartCuttingProxy(t *testing.T, server string, after int64) string {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	var running sync.WaitGroup
	t.Cleanup(func() { l.Close(); running.Wait() })
	running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { c.Close() }) // this runs before the functions of t.Cleanup
			running.Go(func() { forwardConnection(t.Context(), c, server, after) })
		}
	})
	return l.Addr().String()
}

func forwardConnection(ctx context.Context, client net.Conn, server string, after int64) {
	defer client.Close()
	s, err := (&net.Dialer{}).DialContext(ctx, "tcp", server)
	if err != nil {
		return
	}
	defer s.Close()
	var requests sync.WaitGroup
	requests.Go(func() { _, _ = io.Copy(s, client); s.Close() })
	_, _ = io.CopyN(client, s, after)
	client.Close()
	requests.Wait()
}

// CheckReadResumes checks that a read survives cut connections, and that the circuit breaker stays closed.
func CheckReadResumes(t *testing.T, s backends.Store, at backends.Locator, data []byte) {
	t.Helper()
	s = backends.Retry(backends.WithBreaker(s, backends.BreakerConfig{MaxFailures: 3}), backends.Retries{Max: 2})
	info, err := s.Stat(t.Context(), at)
	testkit.Must(t, err)
	r, err := s.Open(t.Context(), at, info.Validator, 0, int64(len(data)))
	testkit.Must(t, err)
	defer r.Close()
	got, err := io.ReadAll(r)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d of %d bytes, %v", len(got), len(data), err)
	}
}
