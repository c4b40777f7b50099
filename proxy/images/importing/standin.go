package importing

import (
	"context"
	"sync"
	"time"

	"glimpse/backends"
)

// A job belongs to the nodes in the zone of its store. If none runs, a node with the store's credentials stands in. A site that
// returns after a cut looks the same for a moment, and its cache may have most of the image. So the stand-in first waits until
// the store has answered for Config.StandInDelay.

// probeTimeout limits the question whether a store answers.
const probeTimeout = 5 * time.Second

// standIns records since when the stores of other zones have answered this node. It covers the stores for which copy jobs wait.
type standIns struct {
	sync.Mutex
	stores map[string]standIn
}

type standIn struct {
	first, last time.Time // of the answers in a row
	probing     bool
}

func (s *Service) hasZone(store string) bool {
	st := s.cfg.Stores.ByID(store)
	return st != nil && st.Zone != ""
}

func (s *Service) isTenantStore(store string) bool {
	st := s.cfg.Stores.ByID(store)
	if st == nil {
		return false
	}
	_, is := backends.AsTenantStore(st.Backend)
	return is || st.PerTenant
}

// isAbsent reports whether a store belongs to another zone, in which no node takes its jobs.
func (s *Service) isAbsent(ctx context.Context, store string) (bool, error) {
	if !s.hasZone(store) || s.cfg.Uploader.CanWrite([]string{store}) {
		return false, nil
	}
	workers, err := s.cfg.Registry.StoreWorkers(ctx, store)
	return len(workers) == 0 && err == nil, err
}

// takesJobs reports whether this node should claim the jobs for a store of its configuration. It does not wait for the store.
func (s *Service) takesJobs(ctx, running context.Context, store string) (bool, error) {
	if s.cfg.Uploader.CanWrite([]string{store}) {
		return true, nil
	}
	absent, err := s.isAbsent(ctx, store)
	//mutate:replace TestNodeWithCredentialsStandsInOnlyForAbsentNodes !absent => !absent && err != nil
	if !absent {
		return false, err
	}
	s.standIns.Lock()
	defer s.standIns.Unlock()
	known := s.standIns.stores[store]
	if !known.probing {
		known.probing = true
		s.standIns.stores[store] = known
		s.tasks.Go(func() { s.probe(running, store) })
	}
	return s.isRecent(known.last) && known.last.Sub(known.first) >= s.cfg.StandInDelay, nil
}

// isRecent reports whether the next search for jobs can have followed a probe.
func (s *Service) isRecent(probe time.Time) bool {
	return time.Since(probe) < 2*s.cfg.Poll+probeTimeout
}

func (s *Service) probe(ctx context.Context, store string) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answers := s.cfg.Uploader.Answers(ctx, store)
	s.standIns.Lock()
	defer s.standIns.Unlock()
	known, now := s.standIns.stores[store], time.Now()
	switch {
	case !answers:
		known = standIn{}
	case s.isRecent(known.last):
		known = standIn{first: known.first, last: now}
	default:
		known = standIn{first: now, last: now}
	}
	s.standIns.stores[store] = known
}
