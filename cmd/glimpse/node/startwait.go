package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/node/reload"
	"glimpse/registry/base/dial"
	"glimpse/registry/sqlstore"

	"golang.org/x/net/netutil"
)

// ErrStoppedWaiting is the result of New if its context has ended while the node waited for its database.
var ErrStoppedWaiting = errors.New("the node was stopped while it waited for its database")

const (
	// waitReminder is the time after which the log repeats why the node waits.
	waitReminder = time.Minute
	// notStarted is public, so it contains no address.
	notStarted = "the node has not started yet, because it waits for its database: its log has the cause"
)

// startWait is the state of a node that waits for its database at its start.
type startWait struct {
	enabled bool         // see Options.WaitForDatabase
	server  *http.Server // answers health checks until the operator API takes its ports; nil: no wait has begun
	serving sync.WaitGroup
	logged  atomic.Pointer[sync.Map] // messages of the repeated attempts; nil: the node does not wait
}

// attemptLog logs each message only once during the wait: each attempt has a new pool, which reports the same fault.
type attemptLog struct {
	slog.Handler
	wait *startWait
}

func (l attemptLog) Handle(ctx context.Context, r slog.Record) error {
	if logged := l.wait.logged.Load(); logged != nil {
		if _, isRepeated := logged.LoadOrStore(r.Message, true); isRepeated {
			return nil
		}
	}
	return l.Handler.Handle(ctx, r)
}

// waitForDatabase repeats steps until the database answers. A refusal ends the start, because time does not repair it.
func (n *Node) waitForDatabase(ctx context.Context, steps ...step) error {
	_, isFile := sqlstore.SQLitePath(n.config.Registry.URL.Reveal())
	var logged error
	var loggedAt time.Time
	defer n.wait.logged.Store(nil)
	for {
		opened := len(n.closers)
		err := runSteps(ctx, steps)
		switch {
		case err != nil && ctx.Err() != nil && n.wait.enabled:
			return ErrStoppedWaiting
		case !n.wait.enabled || isFile || n.offline != nil || !isAway(err):
			return err
		}
		n.wait.logged.CompareAndSwap(nil, new(sync.Map))
		if err := n.closeFrom(ctx, opened); err != nil {
			return err
		}
		if time.Since(loggedAt) >= waitReminder || dial.Explain(err) != dial.Explain(logged) {
			logged, loggedAt = err, time.Now()
			n.log.WarnContext(ctx, "the node waits for its database, and serves nothing until then. "+
				"If registry.url is wrong, correct it and restart the node", "error", err)
		}
		if err := n.answerHealthChecks(ctx); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ErrStoppedWaiting
		case call := <-n.reloader.Calls:
			call.Result <- reload.Result{Error: notStarted + ". Restart the node to change its settings"}
		case <-time.After(admissionPause):
		}
	}
}

// isAway reports whether a start has failed because no database server can work now.
func isAway(err error) bool {
	return sqlstore.IsAbsent(err) || errors.Is(err, context.DeadlineExceeded)
}

// answerHealthChecks reports the node as live and not ready, so that a supervisor does not restart it. The port of the
// Image API stays closed: load balancers and clients then choose another node.
func (n *Node) answerHealthChecks(ctx context.Context) error {
	if n.wait.server != nil {
		return nil
	}
	server := newOpsHTTPServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/livez" || r.URL.Path == "/healthz" {
			_, _ = io.WriteString(w, "ok\n") // the client may have disconnected
			return
		}
		http.Error(w, notStarted, http.StatusServiceUnavailable)
	}), n.log)
	server.ReadTimeout, server.WriteTimeout = time.Minute, time.Minute
	n.wait.server = server
	n.onClose(func(context.Context) error { return n.wait.end() })
	serve := func(ln net.Listener) {
		ln = listen.Retrying(netutil.LimitListener(ln, maxMonitoringConnections), n.log)
		n.wait.serving.Go(func() { _ = server.Serve(ln) }) // only Close ends it
	}
	ln, _, err := listenOps(ctx, n.config)
	if err != nil {
		return fmt.Errorf("listen.ops: %w", err)
	}
	serve(ln)
	if n.config.Listen.Monitoring == "" {
		return nil
	}
	if ln, err = new(net.ListenConfig).Listen(ctx, "tcp", n.config.Listen.Monitoring); err != nil {
		return fmt.Errorf("listen.monitoring: %w", err)
	}
	serve(ln)
	return nil
}

// end frees the ports of the health checks.
func (w *startWait) end() error {
	if w.server == nil {
		return nil
	}
	err := w.server.Close()
	w.serving.Wait()
	w.server = nil
	return err
}
