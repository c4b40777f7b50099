package tracing

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"strings"
	"sync/atomic"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/proxy/access/identity"
	"glimpse/registry"
	"glimpse/registry/image"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Peers adds a span to each read from another node, and sends the context of the trace with it.
func (t *Tracer) Peers(p cluster.Peers) cluster.Peers {
	if t == nil {
		return p
	}
	return tracedPeers{p, t}
}

type tracedPeers struct {
	cluster.Peers
	t *Tracer
}

func (p tracedPeers) OpenRange(ctx context.Context, at placement.Node, q cluster.Request, off, n int64) (chunk.Stream, error) {
	ctx, span := p.t.start(ctx, "read from node", trace.SpanKindClient, describeRange(q, at.ID, off, n)...)
	if span != nil {
		to := propagation.MapCarrier{}
		w3c.Inject(ctx, to)
		q.Trace = to.Get("traceparent")
	}
	st, err := p.Peers.OpenRange(ctx, at, q, off, n)
	return traceStream(span, st, err)
}

// LocalCache continues the traces of other nodes.
func (t *Tracer) LocalCache(l transport.LocalCache) transport.LocalCache {
	if t == nil {
		return l
	}
	return tracedLocalCache{l, t}
}

type tracedLocalCache struct {
	transport.LocalCache
	t *Tracer
}

func (l tracedLocalCache) OpenRange(ctx context.Context, q cluster.Request, off, n int64) (chunk.Stream, error) {
	ctx = w3c.Extract(ctx, propagation.MapCarrier{"traceparent": q.Trace})
	ctx, span := l.t.start(ctx, "serve node", trace.SpanKindServer, describeRange(q, q.From, off, n)...)
	st, err := l.LocalCache.OpenRange(ctx, q, off, n)
	return traceStream(span, st, err)
}

// describeRange returns the attributes of a request between this node and another one.
func describeRange(q cluster.Request, node string, off, n int64) []attribute.KeyValue {
	return []attribute.KeyValue{
		attribute.String("glimpse.node.id", node), attribute.String("glimpse.image.id", q.Object.ImageID()),
		attribute.Int64("glimpse.offset", off), attribute.Int64("glimpse.length", n), attribute.Bool("glimpse.only_cached", q.ResidentOnly),
	}
}

// Store adds a span to each read from an image store, with the store's id and no location.
func (t *Tracer) Store(id string, s backends.Store) backends.Store {
	if t == nil {
		return s
	}
	return tracedStore{s, t, id}
}

type tracedStore struct {
	backends.Store
	t  *Tracer
	id string
}

var _ backends.Decorator = tracedStore{}

// Unwrap returns the store without traces.
func (s tracedStore) Unwrap() backends.Store { return s.Store }

func (s tracedStore) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	ctx, span := s.t.start(ctx, "read store", trace.SpanKindClient, attribute.String("glimpse.store", s.id), attribute.Int64("glimpse.offset", off), attribute.Int64("glimpse.length", n))
	r, err := s.Store.Open(ctx, at, validator, off, n)
	if err != nil || span == nil {
		end(span, err)
		return r, err
	}
	return &tracedReader{r, transfer{span: span}}, nil
}

// transfer is the span of a transfer. It ends with the first error or with Close.
type transfer struct {
	span  trace.Span
	bytes atomic.Int64
}

func (t *transfer) add(n int64, err error) {
	t.bytes.Add(n)
	if err != nil {
		t.finish(err)
	}
}

// finish ends the span. Further calls have no effect.
func (t *transfer) finish(err error) {
	if errors.Is(err, io.EOF) {
		err = nil
	}
	t.span.SetAttributes(attribute.Int64("glimpse.bytes", t.bytes.Load()))
	end(t.span, err)
}

type tracedReader struct {
	io.ReadCloser
	transfer
}

func (r *tracedReader) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.add(int64(n), err)
	return n, err
}

func (r *tracedReader) Close() error {
	r.finish(nil)
	return r.ReadCloser.Close()
}

type tracedStream struct {
	chunk.Stream
	transfer
}

// traceStream returns the stream with its span, or ends the span after an error. A span may be nil.
func traceStream(span trace.Span, st chunk.Stream, err error) (chunk.Stream, error) {
	if err != nil || span == nil {
		end(span, err)
		return st, err
	}
	return &tracedStream{st, transfer{span: span}}, nil
}

// IsPopular implements cluster.PopularityHint.
func (s *tracedStream) IsPopular() bool { return cluster.IsPopular(s.Stream) }

// Next implements chunk.Stream.
func (s *tracedStream) Next() (chunk.Piece, error) { return s.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (s *tracedStream) NextInto(buf []byte) (chunk.Piece, error) {
	p, err := chunk.NextInto(s.Stream, buf)
	s.add(p.Len, err)
	return p, err
}

// Close implements chunk.Stream.
func (s *tracedStream) Close() error {
	s.finish(nil)
	return s.Stream.Close()
}

// conventions are the names that OpenTelemetry has for the attributes of the access log.
var conventions = map[string]attribute.Key{
	"client": "client.address", "method": "http.request.method", "path": "url.path", "status": "http.response.status_code",
	"received": "http.request.body.size", "sent": "http.response.body.size", "user": "enduser.id", "error": "error.message",
	"project": "openstack.project_id", "request_id": "openstack.request_id",
}

// StartRequest returns the function for proxy.Config.StartTrace. It continues the trace in the header traceparent.
func (t *Tracer) StartRequest() func(ctx context.Context, route string, header func(string) string) (context.Context, func([]slog.Attr)) {
	if t == nil {
		return nil
	}
	return func(ctx context.Context, route string, header func(string) string) (context.Context, func([]slog.Attr)) {
		from := propagation.MapCarrier{"traceparent": header("traceparent")}
		ctx, span := t.tracer.Start(w3c.Extract(ctx, from), route, trace.WithSpanKind(trace.SpanKindServer), trace.WithAttributes(attribute.String("http.route", route)))
		return ctx, func(entry []slog.Attr) {
			if span.IsRecording() {
				describeRequest(span, entry)
			}
			span.End()
		}
	}
}

// describeRequest copies the attributes of the access log, which contain no secrets.
func describeRequest(span trace.Span, entry []slog.Attr) {
	status, failed := int64(0), false
	for _, a := range entry {
		key, ok := conventions[a.Key]
		if !ok {
			continue
		}
		if a.Value.Kind() == slog.KindInt64 {
			span.SetAttributes(key.Int64(a.Value.Int64()))
		} else {
			span.SetAttributes(key.String(strings.ToValidUTF8(a.Value.String(), "?"))) // protobuf refuses other texts
		}
		switch a.Key {
		case "status":
			status = a.Value.Int64()
		case "error":
			failed = true
		}
	}
	if status >= 500 || failed && status < 400 { // the latter is a download that was cut
		span.SetStatus(codes.Error, "")
	}
}

// Authenticator adds a span to each authentication. It shows how long a request waits for Keystone.
func (t *Tracer) Authenticator(a identity.Authenticator) identity.Authenticator {
	if t == nil {
		return a
	}
	return tracedAuthenticator{a, t}
}

type tracedAuthenticator struct {
	identity.Authenticator
	t *Tracer
}

func (a tracedAuthenticator) Authenticate(ctx context.Context, r identity.Request) (identity.Identity, error) {
	ctx, span := a.t.start(ctx, "authenticate", trace.SpanKindInternal)
	caller, err := a.Authenticator.Authenticate(ctx, r)
	end(span, err)
	return caller, err
}

// Images adds a span to each read of a record. It shows how long a request waits for the database.
func (t *Tracer) Images(i registry.Images) registry.Images {
	if t == nil {
		return i
	}
	return tracedImages{i, t}
}

type tracedImages struct {
	registry.Images
	t *Tracer
}

func (i tracedImages) Get(ctx context.Context, id string) (image.Image, error) {
	ctx, span := i.t.start(ctx, "read record", trace.SpanKindInternal)
	m, err := i.Images.Get(ctx, id)
	end(span, err)
	return m, err
}
