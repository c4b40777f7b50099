package upstream

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"
)

// tasks owns the work that continues after a request.
type tasks struct {
	ctx     context.Context // ends with stop
	cancel  context.CancelFunc
	running sync.WaitGroup
	shared  singleflight.Group // see runShared

	mu     sync.Mutex
	closed bool
}

func newTasks() *tasks {
	t := &tasks{}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// stop ends the tasks, and refuses new ones. The caller can then wait for running.
func (t *tasks) stop() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
}

// start runs fn in a goroutine for which Service.Close waits. It returns false after stop.
func (t *tasks) start(fn func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.running.Go(func() { fn(t.ctx) })
	}
	return !t.closed
}

// runShared runs fn once for all concurrent calls with the same name. fn continues if a caller leaves. shared reports whether
// other callers have got the same result.
func (t *tasks) runShared[T any](ctx context.Context, name string, timeout time.Duration,
	fn func(context.Context) (T, error),
) (result T, shared bool, err error) {
	done := t.shared.DoChan(name, func() (any, error) {
		ctx, cancel := context.WithTimeout(t.ctx, timeout)
		defer cancel()
		return fn(ctx)
	})
	select {
	case r := <-done:
		result, _ = r.Val.(T)
		return result, r.Shared, r.Err
	case <-ctx.Done():
		return result, false, context.Cause(ctx)
	}
}
