package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"glimpse/cluster"
	"glimpse/registry/base/dial"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

// flushTime limits Close.
const flushTime = 5 * time.Second

// maxText is the limit for a text in a span, in bytes. Clients choose paths and headers.
const maxText = 1 << 10

// Config configures a Tracer.
type Config struct {
	Endpoint string  // URL of the collector; "": nothing is traced
	Ratio    float64 // share of the requests that are recorded, from 0 to 1
	NodeID   string
	NodeName string
	Log      *slog.Logger
}

// Tracer records spans. nil records nothing.
type Tracer struct {
	provider *sdk.TracerProvider
	tracer   trace.Tracer
	giveUp   func() // ends the requests to the collector
}

// w3c reads and writes the header traceparent.
var w3c = propagation.TraceContext{}

// New returns a Tracer, or nil without an endpoint. It sends nothing yet.
func New(ctx context.Context, c Config) (*Tracer, error) {
	if c.Endpoint == "" {
		return nil, nil
	}
	collector := newCollector(c.Endpoint, c.Log)
	exporter, err := otlptrace.New(ctx, collector)
	if err != nil {
		return nil, err
	}
	limits := sdk.NewSpanLimits()
	limits.AttributeValueLengthLimit = maxText
	p := sdk.NewTracerProvider(
		sdk.WithBatcher(exporter), sdk.WithRawSpanLimits(limits), sdk.WithSampler(sdk.ParentBased(sdk.TraceIDRatioBased(c.Ratio))),
		sdk.WithResource(resource.NewSchemaless(attribute.String("service.name", "glimpse"), attribute.String("service.instance.id", c.NodeID), attribute.String("host.name", c.NodeName))),
	)
	return &Tracer{provider: p, tracer: p.Tracer("glimpse"), giveUp: collector.giveUp}, nil
}

// Close sends the waiting spans. It gives up after flushTime.
func (t *Tracer) Close(ctx context.Context) error {
	if t == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, flushTime)
	defer cancel()
	// After a deadline, Shutdown would return while its goroutine still sends. So the deadline ends the requests instead.
	defer context.AfterFunc(ctx, t.giveUp)()
	return t.provider.Shutdown(context.WithoutCancel(ctx))
}

// FetchContext returns a function that gives a fetch the trace of the reader that started it.
func (t *Tracer) FetchContext() func(fetch, reader context.Context) context.Context {
	if t == nil {
		return nil
	}
	return func(fetch, reader context.Context) context.Context {
		return trace.ContextWithSpanContext(fetch, trace.SpanContextFromContext(reader))
	}
}

// start begins a span below the span of ctx. It returns nil if the request is not recorded.
func (t *Tracer) start(ctx context.Context, name string, kind trace.SpanKind, attributes ...attribute.KeyValue) (context.Context, trace.Span) {
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return ctx, nil
	}
	return t.tracer.Start(ctx, name, trace.WithSpanKind(kind), trace.WithAttributes(attributes...))
}

// end ends a span with the result of its work. A span may be nil.
func end(s trace.Span, err error) {
	if s == nil {
		return
	}
	if err != nil {
		s.SetAttributes(attribute.String("error.message", strings.ToValidUTF8(err.Error(), "?"))) // protobuf refuses other texts
		// A search for copies that finds none, and a reader that needs no more data, are normal.
		if !errors.Is(err, cluster.ErrNotResident) && !errors.Is(err, context.Canceled) {
			s.SetStatus(codes.Error, "")
		}
	}
	s.End()
}

// collector sends spans with OTLP over HTTP. OpenTelemetry's own client contains gRPC, which adds 6 MB to the program.
type collector struct {
	url  string
	http *http.Client
	log  *slog.Logger
	away bool // the last request has failed; only one request runs at a time

	patience context.Context // all requests end with it
	giveUp   func()
}

var _ otlptrace.Client = (*collector)(nil)

func newCollector(endpoint string, log *slog.Logger) *collector {
	patience, giveUp := context.WithCancel(context.Background())
	return &collector{
		patience: patience, giveUp: giveUp,
		url: strings.TrimRight(endpoint, "/") + "/v1/traces", log: log,
		http: &http.Client{Timeout: 10 * time.Second, Transport: dial.NewTransport(&http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: dial.Dialer{}.DialContext, ForceAttemptHTTP2: true,
			IdleConnTimeout: time.Minute,
		})},
	}
}

// Start implements otlptrace.Client.
func (*collector) Start(context.Context) error { return nil }

// Stop implements otlptrace.Client.
func (c *collector) Stop(context.Context) error {
	c.http.CloseIdleConnections()
	return nil
}

// UploadTraces sends spans once. The log tells when the collector stops and begins to answer.
func (c *collector) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	err := c.send(ctx, spans)
	switch {
	case err != nil && !c.away:
		c.log.WarnContext(ctx, "the OpenTelemetry collector does not accept traces: they are lost until it does", "error", err)
	case err == nil && c.away:
		c.log.InfoContext(ctx, "the OpenTelemetry collector accepts traces again")
	}
	c.away = err != nil
	return nil // otherwise the library would write a log line of its own for each batch
}

func (c *collector) send(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	// This message has the same encoding as ExportTraceServiceRequest, whose package contains gRPC.
	b, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: spans})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.patience, cancel)()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(b))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/x-protobuf")
	resp, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // so that the connection can be used again
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("the server answers %d", resp.StatusCode)
	}
	return nil
}
