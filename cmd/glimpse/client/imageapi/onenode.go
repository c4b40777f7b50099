package imageapi

import (
	"context"
	"io"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// With fewer requests, a load balancer that chooses at random would often look like one node.
	minSpreadRequests, maxSpreadRequests = 8, 32
	spreadTimeout                        = 10 * time.Second
)

// SpreadsRequests reports whether so many parallel requests to the endpoint reach different servers. It sends no token.
//
// A load balancer may prefer the node with the fewest open requests. So each request holds back its body until all
// requests have reached a server.
func (s *Session) SpreadsRequests(ctx context.Context, parallel int) bool {
	ctx, cancel := context.WithTimeout(ctx, spreadTimeout)
	defer cancel()
	allOpen, release := context.WithCancel(ctx)
	defer release()
	ids := make([]string, min(max(parallel, minSpreadRequests), maxSpreadRequests))
	var open atomic.Int64
	body := heldByte(func() {
		if open.Add(1) == int64(len(ids)) {
			release()
		}
		<-allOpen.Done()
	})
	var all sync.WaitGroup
	for i := range ids {
		all.Go(func() {
			defer release() // a server may answer without the body
			resp, err := s.sendOnce(ctx, request{
				method: http.MethodPut, base: s.Endpoint, path: "/healthcheck", size: 1,
				header:    http.Header{"Expect": {"100-continue"}},
				newUpload: func() (io.Reader, error) { return io.LimitReader(body, 1), nil },
			}, "")
			if err != nil {
				return
			}
			defer resp.Body.Close()
			ids[i] = resp.Header.Get("X-Glimpse-Node")
			_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 4<<10)) // keeps the connection for later requests
		})
	}
	all.Wait()
	return len(slices.Compact(ids)) > 1
}

// heldByte is a reader that returns a byte after the function has returned.
type heldByte func()

func (wait heldByte) Read(p []byte) (int, error) {
	wait()
	return copy(p, " "), nil
}
