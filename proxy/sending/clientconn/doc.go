// Package clientconn handles the connections of clients for package proxy. It knows neither routes nor images.
//
// A server has one Set and one Bodies:
//   - The Set knows the open connections. It limits their number (set.go), ends them when the server stops (drain.go),
//     and discards the rest of a refused body (linger.go).
//   - Bodies makes a Reader for each upload and a Writer for each download. Both measure their client with a Progress.
//     Without TLS, a Writer lets the kernel send pages of the memory without a copy (pages.go). A Pacer
//     keeps the Writer within the send rate of the node. The more Writers run, the fewer bytes of a new one may wait in
//     the kernel (unsent.go).
//
// Package delivery takes over when a connection is closed.
//
// Guarantees:
//   - Each wait for a client ends. Waits for data or for a Pacer don't count as pauses of the client.
//   - If too many transfers pause, the project with the most pauses loses its longest one.
//   - A Reader returns io.EOF only after the whole body.
//   - MakeRoom never ends a connection that has a request. Drain does so only after its context has ended.
//
// One goroutine at a time uses a Reader, Writer, Progress or Pacer. Other goroutines may read the counters, and call
// Interrupt, IsInterrupted, HasLeft, IsPaused and Waited. No goroutine holds two locks of this package.
package clientconn
