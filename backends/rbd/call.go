//go:build ceph

package rbd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"glimpse/backends"
)

var errClosed = errors.New("rbd: the store is closed")

// startCall registers a call. Close waits for its end.
func (s *Store) startCall() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errClosed
	}
	s.calls.Add(1)
	return nil
}

// maxBlockedCalls limits the threads that wait in librbd. In a silent cluster, each call that its caller gives up keeps one.
const maxBlockedCalls = 512

var errSilent = fmt.Errorf("rbd: %w: earlier requests still wait for the cluster", backends.ErrUnavailable)

// takeSlot puts a token into slots. It waits without a thread, and no longer than a request would.
func (s *Store) takeSlot(ctx context.Context, slots chan<- struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(s.cfg.OpTimeout):
		return errSilent
	}
}

// callBlocking runs fn in a goroutine, because calls of librbd can't be cancelled. It
// returns when fn or ctx ends. If ctx ends first and fn succeeds later, the function late
// receives the result and releases it.
func (s *Store) callBlocking[T any](ctx context.Context, fn func() (T, error), late func(T)) (T, error) {
	type result struct {
		v   T
		err error
	}
	var none T
	if err := ctx.Err(); err != nil {
		return none, context.Cause(ctx)
	}
	if err := s.takeSlot(ctx, s.blocked); err != nil {
		return none, err
	}
	if err := s.startCall(); err != nil {
		<-s.blocked
		return none, err
	}
	done := make(chan result)
	go func() {
		defer s.calls.Done()
		defer func() { <-s.blocked }()
		v, err := fn()
		select {
		case done <- result{v, translateError(err)}:
		case <-ctx.Done():
			if err == nil && late != nil {
				late(v)
			}
		}
	}()
	select {
	case r := <-done:
		return r.v, r.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// callOnPool opens the pool of a location, runs fn with callBlocking, and closes the pool.
func (s *Store) callOnPool[T any](ctx context.Context, at backends.Locator, fn func(*poolHandle, imageRef) (T, error)) (T, error) {
	return s.callBlocking(ctx, func() (v T, err error) {
		h, p, err := s.openPoolOf(ctx, at)
		if err != nil {
			return v, err
		}
		defer func() { _ = h.close() }() // fn has written nothing that close could lose
		v, err = fn(h, p)
		s.dropShutOutCluster(h.cluster, err)
		return v, err
	}, nil)
}

// runOnPool is callOnPool for functions without a result.
func runOnPool(ctx context.Context, s *Store, at backends.Locator, fn func(*poolHandle, imageRef) error) error {
	_, err := s.callOnPool(ctx, at, func(h *poolHandle, p imageRef) (struct{}, error) { return struct{}{}, fn(h, p) })
	return err
}
