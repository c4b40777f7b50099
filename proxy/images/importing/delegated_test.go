package importing

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/registry"
	"glimpse/registry/delegate"
	"glimpse/registry/delegate/delegatetest"
	"glimpse/registry/image"
)

// farRegistry reports the transactions that would lock an image over the WAN.
type farRegistry struct {
	registry.Registry
	t *testing.T
}

// refuse ignores the calls after the end of the test, which also ends the delegate.
func (r farRegistry) refuse(method string) {
	if r.t.Context().Err() == nil {
		r.t.Errorf("a far node calls %s", method)
	}
}

func (r farRegistry) UpdateImports(ctx context.Context, id string, fn func(*registry.Imports) error) (image.Image, bool, error) {
	r.refuse("UpdateImports")
	return r.Registry.UpdateImports(ctx, id, fn)
}

func (r farRegistry) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (image.Image, error) {
	r.refuse("CompleteCopy")
	return r.Registry.CompleteCopy(ctx, token, holder, fn)
}

func TestFarNodesLockNoImage(t *testing.T) {
	s := newZonedSite(t)
	var cluster delegatetest.Cluster
	start := func(zone string, db registry.Registry, trip time.Duration) *testNode {
		d := cluster.Start(t, zone, s.reg, trip)
		s.configure = func(c *Config) { c.StandInDelay, c.LeaseRenew, c.Delegate = time.Hour, 0, d }
		s.workers.Store(zone, true)
		return s.startWith(zone, zonedRegistry{d.Wrap(db), &s.workers}, func(b backends.Store) backends.Store { return b })
	}
	m := start("main", s.reg, 0).active()
	var sites []*testNode
	for _, zone := range []string{"second", "third"} {
		s.stores[zone].held.Store(true)
		sites = append(sites, start(zone, farRegistry{s.reg, t}, delegatetest.Far))
	}
	var requests sync.WaitGroup
	tasks := make([]string, 6)
	for i := range tasks {
		n := sites[i%2]
		requests.Go(func() {
			tasks[i] = n.start(Request{Image: m, Method: CopyImage, Stores: []string{n.cfg.NodeID}, MustSucceed: true}).ID
		})
	}
	requests.Wait()
	for _, store := range s.stores {
		store.held.Store(false)
	}
	s.checkStatus(registry.TaskSuccess, tasks...)
	checkImported(t, s.get(m.ID), image.Active, "main", "second", "third")
}

func TestDelegateNeedsTheStore(t *testing.T) {
	s := newScenes(t)(given{func(s *scene) { s.job.Store, s.run.job.Store = "unknown", "unknown" }})
	if _, err := s.endJob(registry.WithCall(t.Context(), registry.Call{}), s.run.lastReport(nil)); err == nil || len(s.x.Jobs) != 1 {
		t.Errorf("%d jobs, %v", len(s.x.Jobs), err)
	}
}

func TestCopySurvivesLostAnswers(t *testing.T) {
	s := newZonedSite(t)
	var cluster delegatetest.Cluster
	loseAnswers := func(c *delegate.Config) {
		ask := c.Ask
		c.Ask = func(ctx context.Context, n registry.NodeRow, question []byte) ([]byte, error) {
			if answer, err := ask(ctx, n, question); !bytes.Contains(question, []byte(`"Operation"`)) {
				return answer, err
			}
			return nil, io.ErrUnexpectedEOF
		}
	}
	start := func(zone string, trip time.Duration) *testNode {
		d := cluster.Start(t, zone, s.reg, trip, loseAnswers)
		s.configure = func(c *Config) { c.StandInDelay, c.LeaseRenew, c.Delegate = time.Hour, 0, d }
		s.workers.Store(zone, true)
		same := func(b backends.Store) backends.Store { return b }
		return s.startWith(zone, zonedRegistry{d.Wrap(s.reg), &s.workers}, same)
	}
	m := start("main", 0).active()
	task := start("second", delegatetest.Far).start(Request{Image: m, Method: CopyImage, Stores: []string{"second"}})
	s.checkStatus(registry.TaskSuccess, task.ID)
	checkImported(t, s.get(m.ID), image.Active, "main", "second")
}
