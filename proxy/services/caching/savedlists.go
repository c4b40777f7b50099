package caching

import (
	"bytes"
	"context"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// Some readers of the lists can't call all nodes: commands on a machine without a node, and nodes without a cluster.
// While there is such a reader, each node also saves its list in the registry.

// requestTime is the time for which the nodes save their lists after a request. For the next one, they only write the changes.
const requestTime = 10 * time.Minute

// findStrangers returns the nodes for which isStranger is true.
func (s *Service) findStrangers(ctx context.Context) ([]registry.CachingNode, error) {
	all, _, err := s.cfg.Registry.CachingNodes(ctx)
	return slices.DeleteFunc(all, func(n registry.CachingNode) bool { return !s.isStranger(n) }), err
}

// isStranger reports whether n is another node that this node can't call. Such a node can't call this node either.
func (s *Service) isStranger(n registry.CachingNode) bool {
	return n.ID != s.cfg.NodeID && (!n.AnswersCalls || s.cfg.Peers == nil)
}

// saveList writes the differences between objects and the saved list of this node.
func (s *Service) saveList(ctx context.Context, objects []registry.CachedObject) error {
	var changed []registry.CachedObject
	current := make(map[string]registry.CachedObject, len(objects))
	for _, o := range objects {
		current[o.Key] = o
		if old, ok := s.reports.saved[o.Key]; !ok || old.Hits != o.Hits || !bytes.Equal(old.Extents, o.Extents) || !slices.Equal(old.Images, o.Images) {
			changed = append(changed, o)
		}
	}
	for key := range s.reports.saved {
		if _, ok := current[key]; !ok {
			changed = append(changed, registry.CachedObject{Key: key})
		}
	}
	if err := s.cfg.Registry.SaveCacheList(ctx, s.cfg.NodeID, changed); err != nil {
		for _, o := range changed { // a part may be saved, so the next call must write or remove all of them
			s.reports.saved[o.Key] = registry.CachedObject{}
		}
		return err
	}
	s.reports.saved = current
	return nil
}

// loadLists returns the lists that these nodes have saved.
func loadLists(ctx context.Context, r registry.CacheLists, nodes []registry.CachingNode, names []string) (all []answer, err error) {
	for _, n := range nodes {
		if n.API == "" {
			continue
		}
		objects, err := r.LoadCacheList(ctx, n.ID, names)
		if err != nil {
			return nil, err
		}
		all = append(all, answer{Node: n.Name, API: n.API, Removals: n.Removals, Objects: objects})
	}
	return all, nil
}

// FromRegistry returns the caches as readers without calls see them. Each use waits until the nodes have saved their lists
// again. Of a node that has failed, it uses the last list.
func FromRegistry(r registry.ImageCaches) Caches {
	return Caches{r, func(ctx context.Context, names []string) ([]answer, error) {
		if nodes, _, err := r.CachingNodes(ctx); err != nil || len(nodes) == 0 {
			return nil, err
		}
		begin := time.Now()
		if err := r.RequestCacheLists(ctx, requestTime); err != nil {
			return nil, err
		}
		isLate := func(n registry.CachingNode) bool { return n.API == "" || reportTTL-n.TTL > time.Since(begin) }
		for {
			nodes, _, err := r.CachingNodes(ctx)
			if err != nil {
				return nil, err
			}
			if !slices.ContainsFunc(nodes, isLate) || time.Since(begin) > answerTimeout {
				return loadLists(ctx, r, nodes, names)
			}
			if err := pause.For(ctx, 200*time.Millisecond); err != nil {
				return nil, err
			}
		}
	}}
}
