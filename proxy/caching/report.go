package caching

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/periodic"
)

const (
	// reportInterval is the time between two reports to the registry if there are no removals.
	reportInterval = 30 * time.Second
	// reportTTL is the time for which a report is valid if the node fails.
	reportTTL = 3 * reportInterval
	// purgeAge is the time after which failed nodes and old removals are removed from the registry.
	purgeAge      = 7 * 24 * time.Hour
	purgeInterval = time.Hour
)

// reports describes the last report of this node to the registry.
type reports struct {
	removals, requests int64                            // registry.CacheRemovals.Last and Reports
	saved              map[string]registry.CachedObject // its list in the registry, by key
	last               time.Time
	lastPurge          time.Time
}

// report carries out removals, and tells the registry which ones.
func (s *Service) report(ctx context.Context) (registry.Report, error) {
	r, err := s.applyRemovals(ctx)
	requested := periodic.IsRequested(ctx)
	if err != nil || !requested && r.Last == s.reports.removals && r.Reports == s.reports.requests && time.Since(s.reports.last) < reportInterval {
		return registry.Report{}, err
	}
	s.pinsDue.Store(true)
	objects, _, err := s.listObjects(ctx, question{}, math.MaxInt)
	if err != nil {
		return registry.Report{}, err
	}
	s.forgetReads(objects)
	done := registry.Report{Seen: len(objects)}
	if err := s.sendReport(ctx, objects); err != nil {
		return done, err
	}
	s.reports.removals, s.reports.requests, s.reports.last = r.Last, r.Reports, time.Now()
	if requested || time.Since(s.reports.lastPurge) > purgeInterval {
		s.reports.lastPurge = time.Now()
		if done.Done, err = s.purge(ctx, objects); err == nil && requested {
			_, _, err = s.PruneCachedImages(ctx) // on the other nodes
		}
	}
	return done, err
}

// sendReport keeps the list of this node in the registry only while somebody needs it there.
func (s *Service) sendReport(ctx context.Context, objects []registry.CachedObject) error {
	strangers, requested, err := s.findStrangers(ctx)
	if err != nil {
		return err
	}
	n := s.node(reportTTL)
	if len(strangers) > 0 || requested {
		n.API = s.cfg.API()
	} else {
		objects = nil
	}
	if err := s.saveList(ctx, objects); err != nil {
		return err
	}
	return s.cfg.Registry.ReportCachingNode(ctx, n)
}

// purge removes the data of deleted images from the cache of this node.
func (s *Service) purge(ctx context.Context, objects []registry.CachedObject) (removed int, err error) {
	refs := map[string][]string{}
	for _, o := range objects {
		refs[o.Key] = o.Images
	}
	unused, err := s.findUnused(ctx, refs, 0)
	if err != nil {
		return 0, err
	}
	s.remove(registry.CacheRemovals{Keys: slices.Collect(maps.Keys(unused))})
	_, err = s.cfg.Registry.PurgeCachingNodes(ctx, purgeAge)
	return len(unused), err
}
