package node

import (
	"context"
	"io"
	"log/slog"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/node/reload"
	"glimpse/registry"
)

func TestWaitClosesEachAttemptAndRepeatsNoMessage(t *testing.T) {
	const attempts = 10
	var log testkit.Log
	c, err := config.Load("", nil, []string{"registry.url=mysql://127.0.0.1:1/unused", "listen.ops=127.0.0.1:0"})
	testkit.Must(t, err)
	n := &Node{config: c, log: slog.New(slog.NewTextHandler(&log, nil)), wait: startWait{enabled: true}}
	calls := make(chan reload.Call, attempts) // each call ends one pause
	n.reloader.Calls = calls
	ofPool, opened, closed := slog.New(attemptLog{n.log.Handler(), &n.wait}), 0, 0
	testkit.Must(t, n.waitForDatabase(t.Context(), func(context.Context) error {
		n.onClose(func(context.Context) error { closed++; return nil })
		if opened++; opened == attempts {
			return nil
		}
		ofPool.Warn("read-only")
		calls <- reload.Call{Result: make(chan reload.Result, 1)}
		return &registry.DatabaseOutage{Err: io.EOF, ReadOnly: true}
	}))
	if closed != attempts-1 || log.Count("read-only") > 2 || log.Count("waits for its database") == 0 {
		t.Errorf("%d attempts were closed: %s", closed, &log)
	}
	before := log.Count("read-only")
	if ofPool.Warn("read-only"); log.Count("read-only") == before {
		t.Error("a message is missing after the start")
	}
	testkit.Must(t, n.close(t.Context()))
}
