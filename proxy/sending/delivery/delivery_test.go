package delivery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

var response = testkit.Bytes(16 << 10)

// connect returns both ends of a connection. The server has written data, and the client has read nothing.
func connect(t *testing.T, tracker *Tracker, withTLS bool, data []byte) (server, client net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer ln.Close()
	client, err = testkit.DialWithSmallBuffer(t.Context(), ln.Addr().String())
	testkit.Must(t, err)
	t.Cleanup(func() { client.Close() })
	server, err = tracker.Track(ln, withTLS).Accept()
	testkit.Must(t, err)
	_, err = server.Write(data)
	testkit.Must(t, err)
	return server, client
}

func newTracker() *Tracker { return New(Config{MaxPause: time.Hour, MaxKept: 10}) }

func expectKept(t *testing.T, tracker *Tracker, want int) {
	t.Helper()
	if kept, _ := tracker.counts(); kept != want {
		t.Errorf("%d sockets are kept, want %d", kept, want)
	}
}

func expectResponse(t *testing.T, client net.Conn, want []byte) {
	t.Helper()
	if got, err := io.ReadAll(client); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the client got %d of %d bytes: %v", len(got), len(want), err)
	}
}

func expectReset(t *testing.T, client net.Conn) {
	t.Helper()
	if got, err := io.ReadAll(client); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client got %d bytes and no reset: %v", len(got), err)
	}
}

func cancelled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestWaitEndsWhenClientHasAllBytes(t *testing.T) {
	tracker := newTracker()
	server, client := connect(t, tracker, false, response)
	testkit.Must(t, server.Close())
	expectKept(t, tracker, 1)
	// After an ordinary close, a further request would make the kernel drop the rest of the response.
	_, err := client.Write([]byte("next request"))
	testkit.Must(t, err)
	if _, err := io.ReadFull(client, make([]byte, len(response))); err != nil {
		t.Error(err)
	}
	if resets := tracker.Wait(t.Context()); resets != 0 {
		t.Errorf("%d resets", resets)
	}
	expectKept(t, tracker, 0)
}

func TestClientThatLacksBytesIsReset(t *testing.T) {
	t.Run("when the time is over", func(t *testing.T) {
		tracker := newTracker()
		server, slow := connect(t, tracker, false, response)
		other, fast := connect(t, tracker, false, response)
		testkit.Must(t, errors.Join(server.Close(), other.Close()))
		expectResponse(t, fast, response)
		testkit.WaitUntil(t, "the fast client has acknowledged its bytes", func() bool { kept, _ := tracker.counts(); return kept == 1 })
		if resets := tracker.Wait(cancelled()); resets != 1 {
			t.Errorf("%d resets", resets)
		}
		expectReset(t, slow)
	})
	t.Run("after a pause", func(t *testing.T) {
		tracker := New(Config{MaxPause: time.Millisecond, MaxKept: 1})
		server, client := connect(t, tracker, false, response)
		testkit.Must(t, server.Close())
		tracker.Wait(t.Context())
		expectReset(t, client)
	})
}

// The last write of a connection with TLS stands for its alert here.
func TestClientWithAllBytesDoesNotDelayWait(t *testing.T) {
	tracker := newTracker()
	server, client := connect(t, tracker, true, response)
	testkit.Must(t, server.Close())
	expectKept(t, tracker, 0)
	tracker.Wait(cancelled())
	expectResponse(t, client, response)
}

func TestClientThatHasLeftDoesNotDelayWait(t *testing.T) {
	tracker := newTracker()
	server, client := connect(t, tracker, false, response)
	testkit.Must(t, errors.Join(server.Close(), client.Close()))
	if resets := tracker.Wait(t.Context()); resets != 0 {
		t.Errorf("%d resets", resets)
	}
}

func TestKeptSocketsAreLimitedUntilStop(t *testing.T) {
	tracker := New(Config{MaxPause: time.Hour, MaxKept: 1})
	defer tracker.Wait(cancelled())
	closeOne := func(wantKept int) (client net.Conn) {
		server, client := connect(t, tracker, false, response)
		testkit.Must(t, server.Close())
		expectKept(t, tracker, wantKept)
		return client
	}
	closeOne(1)
	expectResponse(t, closeOne(1), response)
	tracker.LiftLimit()
	closeOne(2)
}

func TestAbortResetsOnlyClientThatLacksBytes(t *testing.T) {
	tracker := newTracker()
	server, client := connect(t, tracker, false, response)
	Abort(server)
	expectReset(t, client)
	server, client = connect(t, tracker, false, nil)
	Abort(server)
	expectResponse(t, client, nil)
	expectKept(t, tracker, 0)
}
