package caching

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/ask"
)

const (
	// maxQuestions limits the parallel questions to other nodes.
	maxQuestions = 64
	// answerTimeout limits the wait for the lists of the nodes. Commands wait for 30 s.
	answerTimeout = 20 * time.Second
)

// Peers are the other nodes of the cluster.
type Peers interface {
	Others() (ids []string)
	// Report returns the answer of another node; see Service.Answer.
	Report(ctx context.Context, node string, question []byte) ([]byte, error)
}

// askAll returns the lists of all nodes that answer, and the saved lists of those that this node can't call.
func (s *Service) askAll(ctx context.Context, names []string) ([]answer, error) {
	own, err := s.answer(ctx, question{Names: names}, math.MaxInt)
	if err != nil {
		return nil, err
	}
	strangers, err := s.findStrangers(ctx)
	if err != nil {
		return nil, err
	}
	others := s.askOthers(ctx, names)
	strangers = slices.DeleteFunc(strangers, func(n registry.CachingNode) bool { return others[n.ID].Objects != nil })
	saved, err := loadLists(ctx, s.cfg.Registry, strangers, names)
	return slices.AppendSeq(append(saved, own), maps.Values(others)), err
}

// askOthers returns the lists of the other nodes that answer, by the ids of the nodes.
func (s *Service) askOthers(ctx context.Context, names []string) map[string]answer {
	if s.cfg.Peers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	nodes, all := s.cfg.Peers.Others(), map[string]answer{}
	answers, errs := ask.All(nodes, maxQuestions, func(node string) (answer, error) {
		return s.ask(ctx, node, question{Names: names})
	})
	for i, node := range nodes {
		if errs[i] != nil {
			s.cfg.Log.DebugContext(ctx, "a node does not list its cached images", "node", node, "error", errs[i])
			continue
		}
		all[node] = answers[i]
	}
	return all
}

// ask returns all pages of a node.
func (s *Service) ask(ctx context.Context, node string, q question) (all answer, err error) {
	for {
		page, err := ask.Node[answer](ctx, s.cfg.Peers.Report, node, q)
		switch {
		case err != nil:
			return all, err
		case page.Objects == nil:
			return all, errors.New("the answer of the node has no list of objects")
		}
		after := q.After
		for _, o := range page.Objects {
			if o.Key <= q.After || o.Count < 0 || o.Count > 8*len(o.Extents) {
				return all, errors.New("the node describes its cached objects wrongly")
			}
			q.After = o.Key
		}
		if all.Objects == nil {
			all = page // also for the next pages: the node may carry out a removal before it sends them
		} else {
			all.Objects = append(all.Objects, page.Objects...)
		}
		if !page.More || q.After == after {
			return all, nil
		}
	}
}
