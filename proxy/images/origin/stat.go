package origin

import (
	"context"
	"errors"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"

	"golang.org/x/sync/singleflight"
)

// statTimeout bounds the first request for a location.
const statTimeout = 20 * time.Second

// StatByCoordinator asks the node that sends the first request for an object, which has Ref and zone, to its store.
// So a new image causes one request in the cluster. ok is false if this node sends it: it is the coordinator, or no
// other node answers.
type StatByCoordinator func(ctx context.Context, o chunk.Object) (found chunk.Object, ok bool, err error)

// statFirst finds the size and the validator of a location that no node has read yet, and pins them.
func (s *Resolver) statFirst(
	ctx context.Context, m image.Image, l image.Location, st *Store, b backends.Store, placement chunk.Object,
) (registry.Pin, error) {
	if s.cfg.StatByCoordinator == nil {
		return s.statHere(ctx, m, l, st, b)
	}
	ref := objectRef(m.ID, l.ID)
	return s.shareCall(ctx, "by the coordinator: "+ref, statTimeout, func(ctx context.Context) (registry.Pin, error) {
		unknown := placement
		unknown.Size, unknown.Ref = -1, ref
		ask := func(stat StatByCoordinator) func(context.Context) (registry.Pin, error) {
			return func(ctx context.Context) (registry.Pin, error) {
				o, ok, err := stat(ctx, unknown)
				switch {
				case errors.Is(err, chunk.ErrNotFound):
					return registry.Pin{}, backends.ErrNotFound
				case err != nil:
					return registry.Pin{}, UserError(err)
				case ok:
					return s.savePin(ctx, m, newPin(m, l, o.Size, o.Validator))
				}
				return s.statHere(ctx, m, l, st, b)
			}
		}
		questions := []func(context.Context) (registry.Pin, error){ask(s.cfg.StatByCoordinator)}
		for _, stat := range s.nextCoordinators(unknown) {
			questions = append(questions, ask(stat))
		}
		interval := patience
		if s.health.isDetoured(s.health.faultOf(st, Locator(m.ID, l))) {
			interval = 0
		}
		return pause.FirstAnswer(ctx, interval, questions, isAboutData)
	})
}

// nextCoordinators returns the nodes that send the first request if the store refuses the coordinator, or does not answer it.
func (s *Resolver) nextCoordinators(o chunk.Object) (next []StatByCoordinator) {
	if s.peers == nil {
		return nil
	}
	nodes := s.peers.Readers(o, 0, 1+maxOtherReaders)
	for _, node := range nodes[min(1, len(nodes)):] {
		next = append(next, func(ctx context.Context, o chunk.Object) (chunk.Object, bool, error) {
			if node == s.cfg.NodeID {
				return o, false, nil
			}
			found, err := s.peers.StatThrough(ctx, node, o)
			return found, true, err
		})
	}
	return next
}

// statHere sends the request from this node and pins the answer.
func (s *Resolver) statHere(
	ctx context.Context, m image.Image, l image.Location, st *Store, b backends.Store,
) (registry.Pin, error) {
	return s.shareCall(ctx, objectRef(m.ID, l.ID), statTimeout, func(ctx context.Context) (registry.Pin, error) {
		// Another caller may have pinned the location since this one looked.
		if p, ok, err := s.cfg.Registry.LoadPin(ctx, l.ID); err != nil || ok {
			return p, err
		}
		read := sample{store: st, at: Locator(m.ID, l), ref: objectRef(m.ID, l.ID), isUsers: st.IsUsers(m, l), n: 1}
		info, err := b.Stat(ctx, read.at)
		if err != nil {
			if !isAboutData(err) && !errors.Is(err, backends.ErrVacant) && s.cfg.isNearStore(st) {
				s.health.suspect(causeOf(err), read)
			}
			if err = s.missingHere(st, err); !errors.Is(err, backends.ErrNotFound) {
				err = UserError(err)
			}
			return registry.Pin{}, err
		}
		return s.savePin(ctx, m, newPin(m, l, info.Size, info.Validator))
	})
}

// shareCall runs fn once for all callers with a key, until limit or Close, even if the first caller leaves.
func (s *Resolver) shareCall(
	ctx context.Context, key string, limit time.Duration, fn func(context.Context) (registry.Pin, error),
) (registry.Pin, error) {
	if !s.tasks.begin() {
		return registry.Pin{}, Unavailable(errClosed)
	}
	c := s.tasks.DoChan(key, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
		defer cancel()
		defer context.AfterFunc(s.tasks.ctx, cancel)()
		return fn(ctx)
	})
	select {
	case <-ctx.Done():
		go func() { <-c; s.tasks.running.Done() }()
		return registry.Pin{}, context.Cause(ctx)
	case r := <-c:
		s.tasks.running.Done()
		p, _ := r.Val.(registry.Pin)
		return p, r.Err
	}
}

// tasks are the first requests under way, sent by this node or by coordinators, and the probes.
type tasks struct {
	singleflight.Group
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup // counts the callers, and the calls that continue after their callers have left

	mu     sync.Mutex
	closed bool
}

// begin adds a caller for which close waits. It returns false after close.
func (c *tasks) begin() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.running.Add(1)
	}
	return !c.closed
}

func (c *tasks) close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	done := make(chan struct{})
	go func() { c.running.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Stat answers another node for which this one is the coordinator. It returns the object with its
// pinned size and validator, and pins them if necessary. It returns chunk.ErrUnresolved if this
// node can't find the location in the registry or in its configuration.
func (s *Resolver) Stat(ctx context.Context, o chunk.Object) (chunk.Object, error) {
	imageID, locationID, err := parseRef(o.Ref)
	if err != nil {
		return o, chunk.ErrUnresolved
	}
	p, ok, err := s.cfg.Registry.LoadPin(ctx, locationID)
	if err == nil && !ok {
		p, err = s.statObject(ctx, o)
	}
	switch {
	case err == nil:
		o.Size, o.Validator = p.Size, p.Validator
		return o, nil
	case ctx.Err() != nil:
		return o, context.Cause(ctx)
	case errors.Is(err, backends.ErrNotFound):
		return o, chunk.ErrNotFound
	case errors.Is(err, backends.ErrUnavailable):
		s.cfg.Log.Warn("could not determine the size of the data at a location", "image", imageID, "location", locationID, "error", err)
		return o, chunk.ErrUnavailable
	}
	return o, chunk.ErrUnresolved
}

func (s *Resolver) statObject(ctx context.Context, o chunk.Object) (registry.Pin, error) {
	m, l, err := s.FindLocation(ctx, o)
	if err != nil {
		return registry.Pin{}, chunk.ErrUnresolved // another node may know the location
	}
	st := s.stores.Of(l)
	if st == nil || st.Recorded || s.health.isDetoured(s.health.faultOf(st, Locator(m.ID, l))) {
		return registry.Pin{}, chunk.ErrUnresolved // another node may have the store, or reach it
	}
	return s.statHere(ctx, m, l, st, st.Backend)
}
