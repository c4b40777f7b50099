package importing

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
)

// hookedRegistry calls a hook before the steps of an upload. An error of the hook replaces the step.
type hookedRegistry struct {
	registry.Registry
	before func(step string) error
}

func (r hookedRegistry) BeginImport(ctx context.Context, id, store, node string) (registry.Upload, error) {
	if err := r.before("begin"); err != nil {
		return registry.Upload{}, err
	}
	return r.Registry.BeginImport(ctx, id, store, node)
}

func (r hookedRegistry) CompleteImport(
	ctx context.Context, token string, a registry.Activation, fn func(*image.Image) error,
) (image.Image, error) {
	if err := r.before("complete"); err != nil {
		return image.Image{}, err
	}
	return r.Registry.CompleteImport(ctx, token, a, fn)
}

// startHooked starts a node that notices a lost lease only at a step of its import.
func (s *site) startHooked(before func(step string) error) *testNode {
	s.configure = func(c *Config) { c.LeaseRenew, c.OwnTasks, c.MaxParallel = time.Hour, true, 4 }
	defer func() { s.configure = nil }()
	return s.startWith("cut", hookedRegistry{s.reg, before}, func(b backends.Store) backends.Store { return b })
}

func webImport(m image.Image) Request {
	return Request{Image: m, Method: WebDownload, URI: "http://a/b", MustSucceed: true}
}

// The first node returns from an outage while its successor is about to complete the upload.
func TestRunWithoutLeaseLeavesImportToItsSuccessor(t *testing.T) {
	outage := image.Wrap(image.Unavailable, &registry.DatabaseOutage{Err: errors.New("silence")}, "Not available.")
	for name, c := range map[string]struct {
		step   string
		result error
	}{
		"late begin": {"begin", nil}, "repeated begin": {"begin", outage}, "late end": {"complete", nil},
		"late failure": {"begin", image.Errorf(image.TooLarge, "The store is full.")},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.web.data = data
			var isCut, isBack, mayEnd atomic.Bool
			var completions atomic.Int32
			cut := s.startHooked(func(step string) error {
				if step != c.step || isCut.Swap(true) {
					return nil
				}
				testkit.WaitUntil(t, "the database is back", isBack.Load)
				return c.result
			})
			m := cut.queue()
			id := cut.start(webImport(m)).ID
			testkit.WaitUntil(t, "the outage begins", isCut.Load)
			next := s.startWith("next", hookedRegistry{s.reg, func(step string) error {
				if step == "complete" {
					completions.Add(1)
					testkit.WaitUntil(t, "the first run has ended", mayEnd.Load)
				}
				return nil
			}}, func(b backends.Store) backends.Store { return b })
			testkit.WaitUntil(t, "the next node has the data", func() bool {
				testkit.Must(t, s.expireFirstRun(m.ID))
				return completions.Load() > 0
			})
			isBack.Store(true)
			testkit.WaitUntil(t, "the first run ends", func() bool { return cut.Running() == 0 })
			if got := s.get(m.ID); len(got.Locations) > 0 || got.Properties[failedProperty] != "" {
				t.Errorf("the first run has changed the image: %#v", got)
			}
			mayEnd.Store(true)
			if task := s.wait(id); task.Status != registry.TaskSuccess || s.web.opened.Load() != 2 {
				t.Errorf("after %d downloads: %#v", s.web.opened.Load(), task)
			}
			checkImported(t, s.get(m.ID), image.Active, "main")
			s.reg.PassDays()
			s.checkObjects(next, map[string]int{"main": 1})
		})
	}
}

// expireFirstRun lets the first lease of a task expire, but not the lease of its upload.
func (s *site) expireFirstRun(imageID string) error {
	_, _, err := s.reg.UpdateImports(s.t.Context(), imageID, func(x *registry.Imports) error {
		for _, task := range x.Tasks {
			if task.Attempts == 1 {
				task.Due = x.Now.Add(-time.Second)
			}
		}
		return nil
	})
	return err
}

func TestImportBeginsAgainAfterItsUploadHasExpired(t *testing.T) {
	for outages, want := range map[int32]string{1: "Copied 0 MiB", maxAttempts: errAttempts.Msg} {
		s := newSite(t)
		s.web.data = data
		var ends atomic.Int32
		n := s.startHooked(func(step string) error {
			if step == "complete" && ends.Add(1) <= outages {
				s.reg.ExpireUploadLeases()
			}
			return nil
		})
		if task := s.wait(n.start(webImport(n.queue())).ID); task.Message != want {
			t.Errorf("%d outages: %#v", outages, task)
		}
	}
}

// A second run would lack the token of the user.
func TestNodeDoesNotClaimTaskThatItRuns(t *testing.T) {
	s := newSite(t)
	s.web.data = data
	var n *testNode
	n = s.startHooked(func(step string) error {
		if step == "begin" {
			s.reg.ExpireUploadLeases()
			if r, err := n.claim(t.Context(), t.Context(), ""); r.Done > 0 || err != nil {
				t.Errorf("claimed %d tasks: %v", r.Done, err)
			}
		}
		return nil
	})
	r := webImport(n.queue())
	r.URI = "http://user:password@a/b"
	if task := s.wait(n.start(r).ID); task.Status != registry.TaskSuccess {
		t.Errorf("got %#v", task)
	}
}
