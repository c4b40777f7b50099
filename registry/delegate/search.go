package delegate

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

const (
	// A node is far if a statement needs farTrip. A delegate needs less than nearTrip, and less than a third of its caller's time.
	farTrip, nearTrip = 5 * time.Millisecond, 10 * time.Millisecond
	// A search asks at most maxAsked nodes, and takes at most searchTime.
	maxAsked, searchTime = 64, 3 * time.Second
	// The pause between failed searches doubles from minPause to maxPause. After maxPause, a node also checks its delegate.
	minPause, maxPause = time.Second, 30 * time.Second
)

var (
	errNoDelegate    = errors.New("no node of the same version runs near the database")
	errOtherSettings = errors.New("the nodes near the database have other values of notifications, cache.warm or api.metadata_encryption_key")
)

func (s *Service) isFar() bool {
	if s == nil || !s.cfg.MayBeFar {
		return false
	}
	reachable, _ := s.cfg.Database.Reachable() // during an outage, the database gives the faster error
	//mutate:replace TestOnlyFarMembersOfOneDatabaseDelegate >= farTrip => >= 0
	return reachable && s.cfg.Database.RoundTrip() >= farTrip
}

// HasDelegate reports whether another node runs the transactions of this one now.
func (s *Service) HasDelegate(ctx context.Context) bool { return s.find(ctx) != nil }

// Obstacle returns the reason why a far node runs its transactions itself, or nil.
func (s *Service) Obstacle() error {
	if !s.isFar() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.obstacle
}

func (s *Service) current() (n *registry.NodeRow, searched <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.delegate, s.searched
}

// find returns the delegate, or nil. It waits only for the first search after the start or after the loss of a delegate.
func (s *Service) find(ctx context.Context) *registry.NodeRow {
	if _, isCall := registry.CallOf(ctx); isCall || !s.isFar() {
		return nil
	}
	if _, searched := s.current(); searched != nil {
		pause.Wake(s.wanted)
		select {
		case <-searched:
		case <-time.After(searchTime):
		case <-ctx.Done():
		}
	}
	n, _ := s.current()
	return n
}

// dismiss makes the next operation look for another delegate.
func (s *Service) dismiss(n *registry.NodeRow) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.delegate == n {
		s.delegate, s.searched = nil, make(chan struct{})
	}
}

// Run keeps a delegate for a far node, until ctx ends.
func (s *Service) Run(ctx context.Context) {
	defer s.setDelegate(nil, nil)
	var next time.Time
	backoff := pause.Backoff{First: minPause, Max: maxPause}
	for tick := time.Tick(minPause); s.cfg.MayBeFar; {
		select {
		case <-ctx.Done():
			return
		case <-s.wanted:
		case <-tick:
		}
		former, searched := s.current()
		hasLeft := former != nil && !s.cfg.IsMember(former.ID)
		if !s.isFar() {
			next = time.Time{}
			backoff.Reset()
			continue
		}
		if searched == nil && !hasLeft && time.Now().Before(next) {
			continue
		}
		n, obstacle := s.search(ctx, former)
		s.setDelegate(n, obstacle)
		if n == nil {
			next = time.Now().Add(backoff.Next())
			continue
		}
		next = time.Now().Add(maxPause)
		backoff.Reset()
		if n != former {
			s.cfg.Log.InfoContext(ctx, "a node near the database runs the transactions of this node", "node", n.ID, "name", n.Name)
		}
	}
}

func (s *Service) setDelegate(n *registry.NodeRow, obstacle error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.searched != nil {
		close(s.searched)
	}
	s.delegate, s.obstacle, s.searched = n, obstacle, nil
}

// search returns the former delegate if it still accepts, and else the first node that does.
func (s *Service) search(ctx context.Context, former *registry.NodeRow) (*registry.NodeRow, error) {
	if former != nil && s.cfg.IsMember(former.ID) && s.propose(ctx, *former) == nil {
		return former, nil
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	nodes, err := s.cfg.Database.LiveNodes(ctx)
	if err != nil {
		return nil, errNoDelegate
	}
	nodes = slices.DeleteFunc(nodes, func(n registry.NodeRow) bool { return n.ID == s.cfg.Self || !s.cfg.IsMember(n.ID) })
	order := rand.Perm(len(nodes))[:min(len(nodes), maxAsked)]
	errs, ended := make([]error, len(nodes)), make(chan int, len(order))
	for _, i := range order {
		asking.Go(func() {
			errs[i] = s.propose(ctx, nodes[i])
			ended <- i
		})
	}
	obstacle := errNoDelegate
	for range order {
		switch i := <-ended; {
		case errs[i] == nil:
			return &nodes[i], nil
		case errors.Is(errs[i], errOtherSettings):
			obstacle = errOtherSettings
		}
	}
	return nil, obstacle
}

// propose returns nil if a node accepts to be the delegate.
func (s *Service) propose(ctx context.Context, n registry.NodeRow) error {
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	text, err := s.encodeQuestion(n, question{})
	if err == nil {
		_, err = s.ask(ctx, n, text)
	}
	return err
}
