package transport

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// requestState tells whether a connection has sent the beginning of a request without its
// end. net/http reports nothing when it closes such a connection.
type requestState struct {
	conn       net.Conn
	incomplete atomic.Bool
	used       atomic.Bool // the other node has sent something
}

// begin marks the beginning of a request.
func (t *requestState) begin() {
	t.used.Store(true)
	t.incomplete.Store(true)
}

type requestStateKey struct{}

// markCompleteRequests marks requests that have arrived completely.
func markCompleteRequests(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if t, ok := r.Context().Value(requestStateKey{}).(*requestState); ok {
			t.incomplete.Store(false)
		}
		next.ServeHTTP(w, r)
	})
}

// bodyOf returns the writer for the body of an answer.
func (s *Server) bodyOf(w http.ResponseWriter, r *http.Request) io.Writer {
	t, ok := r.Context().Value(requestStateKey{}).(*requestState)
	if !ok || s.cfg.WrapBody == nil {
		return w
	}
	return s.cfg.WrapBody(t.conn, w)
}

// requestStates holds the state of every open connection.
type requestStates struct{ all sync.Map }

// begin registers a new connection.
func (t *requestStates) begin(ctx context.Context, c net.Conn) context.Context {
	one := &requestState{conn: c}
	t.all.Store(c, one)
	return context.WithValue(ctx, requestStateKey{}, one)
}

func (t *requestStates) of(c net.Conn) *requestState {
	one, _ := t.all.Load(c)
	return one.(*requestState)
}

// end removes a connection, and reports whether it ended within a request.
func (t *requestStates) end(c net.Conn) bool {
	one, _ := t.all.LoadAndDelete(c)
	return one.(*requestState).incomplete.Load()
}

// closeUnused closes the connections on which the other node has not sent anything yet.
func (t *requestStates) closeUnused() {
	t.all.Range(func(c, one any) bool {
		//mutate:false TestShutdownClosesUnusedConnections
		if !one.(*requestState).used.Load() {
			_ = c.(net.Conn).Close() // the other node notices it
		}
		return true
	})
}
