// Package tracing records the way of a request through the nodes as a trace of OpenTelemetry. It sends
// the traces to a collector with OTLP over HTTP.
//
// The other packages don't know OpenTelemetry. The methods of Tracer wrap their interfaces. A nil Tracer
// returns the arguments unchanged, so tracing costs nothing while it is off.
//
// A trace of a download:
//
//	GET /v2/images/{id}/file      the node that the client asked
//	  authenticate, read record
//	  read from node              for each part that the node does not have
//	    serve node                the owner of the part
//	      read store
//
// A cached part needs no span. Readers share one fetch, which belongs to the trace of the reader that
// started it.
//
// Guarantees:
//
//   - Spans hold neither tokens nor passwords nor location URLs.
//   - A request never waits for the collector. While the collector is away, at most 2048 spans wait
//     in memory. Further ones are dropped.
//   - Only requests of clients begin a trace. The background services don't.
//
// Data that may be lost: every span, at any time.
package tracing
