package pause

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestEveryCallsUntilStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		stop := Every(t.Context(), time.Second, func(context.Context) { calls++ })
		time.Sleep(3500 * time.Millisecond)
		stop()
		time.Sleep(time.Minute)
		if calls != 3 {
			t.Errorf("%d calls in 3.5 s", calls)
		}
	})
}

func TestForReturnsCauseOfCancellation(t *testing.T) {
	cause := errors.New("stopped")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	if err := For(ctx, time.Hour); !errors.Is(err, cause) {
		t.Errorf("got %v", err)
	}
	if err := For(t.Context(), time.Millisecond); err != nil {
		t.Errorf("after the duration: %v", err)
	}
}

func TestFewNodesOfLargeClusterTakeTurn(t *testing.T) {
	const rounds = 1000
	for nodes, want := range map[int]int{1: 1, 3: 3, 50: turnTakers} {
		turns := 0
		for range rounds * nodes {
			if IsTurn(nodes) {
				turns++
			}
		}
		if turns < rounds*want*2/3 || turns > rounds*want*3/2 {
			t.Errorf("%d nodes took %d turns in %d rounds", nodes, turns, rounds)
		}
	}
}
