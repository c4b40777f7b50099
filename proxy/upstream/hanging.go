package upstream

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
)

// A node can't tell a request that hangs from a store that is slow to begin. Without the node, a later client would
// send a request of its own, and would not depend on the first one. So a later download causes a second request.
// The first request stays open: a client that gives up and repeats its download must not restart the slow store.

// repeatInterval is the minimum time between two requests for a silent file. A volume can need more than a minute.
const repeatInterval = 90 * time.Second

type getFunc func(context.Context) (*http.Response, error)

// getEarliest returns the result of get, or an earlier response to a repetition. At most two requests are open.
// The caller ends ctx when it closes the response.
func (f *fetcher) getEarliest(ctx context.Context, imageID string, isRange bool, get getFunc) (*http.Response, error) {
	firstCtx, endFirst := context.WithCancel(ctx)
	laterCtx, endLater := context.WithCancel(ctx)
	var isDecided atomic.Bool
	decide := func(resp *http.Response, endOther func()) (hasWon bool) {
		if isDecided.CompareAndSwap(false, true) {
			endOther()
			return true
		}
		if resp != nil {
			resp.Body.Close()
		}
		return false
	}
	repeated := make(chan *http.Response)
	go func() {
		resp := f.repeatForLaterClients(laterCtx, imageID, isRange, get) //nolint:bodyclose // decide or the caller does
		if resp != nil {
			decide(resp, endFirst)
		}
		repeated <- resp
	}()
	resp, err := get(firstCtx)
	if err == nil {
		_ = awaitFirstByte(resp) // the next read returns the error again
	}
	hasWon := decide(resp, endLater)
	if later := <-repeated; !hasWon {
		return later, nil
	}
	return resp, err
}

// repeatForLaterClients returns nil when ctx ends. It ignores failures, because the first request can be their cause:
// some volumes allow only one attachment. It adds no request to the queue of a busy upstream service.
func (f *fetcher) repeatForLaterClients(ctx context.Context, imageID string, isRange bool, get getFunc) *http.Response {
	sent := time.Now()
	for pause.For(ctx, max(f.cfg.stallInterval, repeatInterval-time.Since(sent))) == nil {
		_, err := f.nodes.askAll(ctx, lookupTimeout, question{Kind: askDownload, Image: imageID, Age: time.Since(sent)})
		if err != nil || !f.client.answersNow(ctx) {
			continue
		}
		sent = time.Now()
		resp, err := get(ctx)
		if err != nil {
			continue
		}
		hasData := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusPartialContent
		refusesRange := resp.StatusCode == http.StatusBadRequest && isRange
		if refusesRange || hasData && awaitFirstByte(resp) == nil {
			return resp
		}
		resp.Body.Close()
	}
	return nil
}

// awaitFirstByte waits for the body of a successful response, because a server can send the header before its store
// answers.
func awaitFirstByte(resp *http.Response) error {
	if resp.StatusCode >= http.StatusMultipleChoices {
		return nil
	}
	body := bufio.NewReader(resp.Body)
	resp.Body = struct {
		io.Reader
		io.Closer
	}{body, resp.Body}
	_, err := body.Peek(1)
	return err
}
