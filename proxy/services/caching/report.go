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
	objects            int                              // in the last list
	cacheChanges       int64                            // Cache.Changes before the last list
	isShared           bool                             // the last list is in the registry
	nodes              int                              // in the registry, at the last search for strangers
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
	share, err := s.isListNeeded(ctx, requested || r.Reports != s.reports.requests)
	if err != nil {
		return registry.Report{}, err
	}
	purge := requested || time.Since(s.reports.lastPurge) > purgeInterval
	var objects []registry.CachedObject
	// An idle node does not list its cache, because the CPU time for the list grows with the cache.
	changed := s.listDue.Swap(false) || r.Last != s.reports.removals || s.cfg.Cache.Changes() != s.reports.cacheChanges
	if changed || purge || share != s.reports.isShared {
		if objects, err = s.updateList(ctx, share); err != nil {
			s.listDue.Store(true)
			return registry.Report{}, err
		}
	}
	done, n := registry.Report{Seen: s.reports.objects}, s.node(reportTTL)
	if share {
		n.API = s.cfg.API()
	}
	if err := s.cfg.Registry.ReportCachingNode(ctx, n); err != nil {
		return done, err
	}
	s.reports.removals, s.reports.requests, s.reports.last = r.Last, r.Reports, time.Now()
	if purge {
		s.reports.lastPurge = time.Now()
		if done.Done, err = s.purge(ctx, objects); err == nil && requested {
			_, _, err = s.PruneCachedImages(ctx) // on the other nodes
		}
	}
	return done, err
}

// isListNeeded reports whether this node must save its list in the registry: for a command, or for a node that can't call it
// (see isStranger). To find such a node, it reads one row for each node, so the nodes of a large cluster take turns. The node
// that finds one asks all others to save their lists.
func (s *Service) isListNeeded(ctx context.Context, isAsked bool) (bool, error) {
	byTurn := !isAsked && !s.reports.isShared && s.cfg.Peers != nil
	if byTurn && !s.isTurn(s.reports.nodes) {
		return false, nil
	}
	all, wanted, err := s.cfg.Registry.CachingNodes(ctx)
	if err != nil {
		return false, err
	}
	s.reports.nodes = len(all)
	hasStranger := slices.ContainsFunc(all, s.isStranger)
	//mutate:false TestLargeClusterSharesListsWithNewStranger
	if hasStranger && byTurn && !wanted {
		err = s.cfg.Registry.RequestCacheLists(ctx, requestTime)
	}
	return hasStranger || wanted, err
}

// updateList lists the cached objects, and gives each one a counter of its reads. The list stays in the registry only while
// somebody needs it there.
func (s *Service) updateList(ctx context.Context, share bool) ([]registry.CachedObject, error) {
	changes := s.cfg.Cache.Changes()
	objects, _, err := s.listObjects(ctx, question{}, math.MaxInt)
	if err != nil {
		return nil, err
	}
	s.forgetReads(objects)
	s.reports.objects, s.reports.cacheChanges, s.reports.isShared = len(objects), changes, share
	if !share {
		return objects, s.saveList(ctx, nil)
	}
	return objects, s.saveList(ctx, objects)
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
