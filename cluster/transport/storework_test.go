package transport_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cluster/transport"
)

// echoWork names the caller, and then repeats what it receives.
type echoWork struct {
	dial func(context.Context, string) (net.Conn, error)
}

func (echoWork) Serve(_ context.Context, from string, c net.Conn) {
	io.WriteString(c, from+"\n")
	io.Copy(c, c)
}

func (w echoWork) DialWorker(ctx context.Context, node string) (net.Conn, error) {
	return w.dial(ctx, node)
}

func expectText(t *testing.T, c net.Conn, want string) {
	t.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != want {
		t.Fatalf("received %q, want %q: %v", got, want, err)
	}
}

func TestStoreWorkIsRelayedOnlyForOwnCommands(t *testing.T) {
	worker := listen(t, transport.ServerConfig{Local: &fakeCache{}, StoreWork: echoWork{}}).at
	ofNode := newClient(t, transport.ClientConfig{Self: "member"})
	dial := func(ctx context.Context, _ string) (net.Conn, error) { return ofNode.OpenStoreWork(ctx, worker, "") }
	node := listen(t, transport.ServerConfig{Local: &fakeCache{}, StoreWork: echoWork{dial}}).at

	c, err := newClient(t, transport.ClientConfig{Self: node.ID}).OpenStoreWork(t.Context(), node, worker.ID)
	testkit.Must(t, err)
	defer c.Close()
	expectText(t, c, "member\n")

	c, err = newClient(t, transport.ClientConfig{Self: "hypervisor"}).OpenStoreWork(t.Context(), node, worker.ID)
	if err == nil {
		c.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("another node: %v", err)
	}
}

func TestShutdownWaitsForStoreWork(t *testing.T) {
	worker := listen(t, transport.ServerConfig{Local: &fakeCache{}, StoreWork: echoWork{}})
	c, err := newClient(t, transport.ClientConfig{Self: "member"}).OpenStoreWork(t.Context(), worker.at, "")
	testkit.Must(t, err)
	defer c.Close()
	expectText(t, c, "member\n")
	stopped := make(chan error, 1)
	go func() { stopped <- worker.Shutdown(t.Context()) }()
	select {
	case <-stopped:
		t.Fatal("the server has stopped during the work")
	case <-time.After(200 * time.Millisecond):
	}
	io.WriteString(c, "more")
	expectText(t, c, "more")
	c.Close()
	testkit.Must(t, <-stopped)
}
