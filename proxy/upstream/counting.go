package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"

	"golang.org/x/sys/unix"
)

// dataPath matches the path of a download, in each form that a Glance accepts.
var dataPath = regexp.MustCompile(changedPath.String() + `/+file\b`)

// roundTrip sends r, which is the request for q. All requests pass here, so the metrics and the history get each byte
// of image data that arrives from the upstream service, whether or not a cache or a client uses it.
func (c *Client) roundTrip(t http.RoundTripper, r *http.Request, q Request) (*http.Response, error) {
	path := dataPath.FindStringSubmatch(cmp.Or(r.URL.Opaque, r.URL.Path))
	if path == nil || r.Method != http.MethodGet || r.Header.Get("Range") == behindEnd {
		return c.sendInTurn(t, r)
	}
	fetch := history.Transfer{
		Kind: history.Fetch, Image: strings.ToLower(path[1]), Target: history.Upstream, Forwarded: q.reason,
	}
	b := &countedBody{cfg: c.cfg, ctx: r.Context(), entry: c.cfg.History.Begin(fetch), isForwarded: q.reason != ""}
	b.toSkip = q.From
	c.images.ifKnown(fetch.Image, func(m *imageState) { b.isRefetch = !b.isForwarded && m.content.digests != nil })
	wait := b.entry.Meter().Begin(meter.Store)
	resp, err := c.sendInTurn(t, r)
	wait.End()
	switch {
	case err != nil:
		b.end(err)
	case resp.StatusCode >= http.StatusInternalServerError:
		b.end(fmt.Errorf("the upstream service answered %d", resp.StatusCode))
	case resp.StatusCode >= http.StatusMultipleChoices:
		b.entry.Discard()
	default:
		b.entry.Update(func(t *history.Transfer) { t.Status = resp.StatusCode })
		b.ReadCloser, b.isPart = b.entry.Meter().Reader(resp.Body, meter.Store), resp.StatusCode != http.StatusOK
		resp.Body = b
	}
	return resp, err
}

// countedBody is a response with image data.
type countedBody struct {
	io.ReadCloser
	cfg                 *settings
	ctx                 context.Context
	entry               *history.Entry
	isForwarded, isPart bool
	isRefetch           bool  // this node has read the whole file before
	toSkip              int64 // the next bytes only serve the hash, and no client gets them
	once                sync.Once
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.cfg.OnRead(n)
	skipped := min(b.toSkip, int64(n))
	b.toSkip -= skipped
	if b.isForwarded && b.cfg.OnForward != nil {
		b.cfg.OnForward(n - int(skipped))
	}
	if b.isRefetch {
		b.entry.Meter().AddRefetched(int64(n))
	}
	if err != nil && !errors.Is(err, io.EOF) {
		b.end(err)
	}
	return n, err
}

func (b *countedBody) Close() error {
	b.end(nil)
	return b.ReadCloser.Close()
}

func (b *countedBody) end(err error) {
	b.once.Do(func() {
		r := history.Result{Outcome: history.Complete, IsPart: b.isPart && !b.isForwarded}
		switch {
		case err == nil:
		case errors.Is(context.Cause(b.ctx), context.Canceled):
			r.Outcome = history.Abandoned
		default:
			r.Outcome, r.Err = history.Failed, err
		}
		b.entry.End(r)
	})
}

// reasonToForward returns the value of history.Transfer.Forwarded for a download of f. f can be nil.
func (cs *Copies) reasonToForward(f *File) string {
	if f == nil {
		return history.NotCacheable
	}
	if c := cs.newest(f.record.slot()); c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if errors.Is(c.err, unix.ENOSPC) || errors.Is(c.err, unix.EDQUOT) {
			return history.NoSpace
		}
	} else if cs.folder.check() == nil && cs.folder.missingSpace(cs.tasks.ctx, f.record.Size) > 0 {
		return history.NoSpace // only other nodes have tried
	}
	return history.CacheFailed
}
