package engine

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"

	"glimpse/bench/testkit"
)

// After a short cut of the network, a handshake can end just after the monitor has given the server up.
func TestLateConnectionDoesNotBlockTheMonitor(t *testing.T) {
	w := newServerMonitor(slog.New(slog.DiscardHandler))
	client, server := net.Pipe()
	w.setState(errServerSilent)
	done := make(chan error, 1)
	go func() {
		_, err := w.watch(&monitoredConn{Conn: client, monitor: w})
		done <- err
	}()
	testkit.WaitUntil(t, "the monitor refuses the connection", func() bool { return len(done) > 0 })
	if err := <-done; !errors.Is(err, errServerSilent) {
		t.Errorf("got %v", err)
	}
	if _, err := server.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the connection is open: %v", err)
	}
}
