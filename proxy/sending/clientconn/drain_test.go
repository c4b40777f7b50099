package clientconn

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func newTestSet() *Set { return NewSet(10, time.Minute, slog.New(slog.DiscardHandler)) }

// addActive adds a connection with a request. As in a server, a failed read ends the connection.
func addActive(set *Set) net.Conn {
	conn, _ := net.Pipe()
	set.Add(conn)
	set.SetActive(conn)
	go func() {
		conn.Read(make([]byte, 1))
		set.Remove(conn)
	}()
	return conn
}

// The next request may be on its way when the node begins to stop.
func TestDrainWaitsForQuietTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set, begin := newTestSet(), time.Now()
		set.SetIdle(addActive(set))
		isEmpty, err := set.Drain(t.Context())
		if took := time.Since(begin); !isEmpty || err != nil || took.Truncate(time.Second) != set.quietTime {
			t.Errorf("after %v: empty %v, %v", took, isEmpty, err)
		}
	})
}

func TestDrainFailsOnlyIfItCutsRequest(t *testing.T) {
	for isIdle, want := range map[bool]error{true: nil, false: context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			set := newTestSet()
			if conn := addActive(set); isIdle {
				set.SetIdle(conn)
			}
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if isEmpty, err := set.Drain(ctx); !isEmpty || !errors.Is(err, want) || set.Context().Err() == nil {
				t.Errorf("idle %v: empty %v, %v; context of requests: %v", isIdle, isEmpty, err, set.Context().Err())
			}
		})
	}
}

func TestDrainFailsIfRequestEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := newTestSet()
		conn, cut := addActive(set), set.cutRequests
		set.cutRequests = func() { cut(); conn.Close(); synctest.Wait() }
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if isEmpty, err := set.Drain(ctx); !isEmpty || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("empty %v, %v", isEmpty, err)
		}
	})
}
