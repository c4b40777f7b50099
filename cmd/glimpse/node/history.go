package node

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"path/filepath"
	"strings"
	"sync"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/ops/activity"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
	"glimpse/registry/base/vfs"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// openHistory comes early, so that the history ends after the last transfer.
func (n *Node) openHistory(ctx context.Context) error {
	n.activity = &activity.Cluster{
		Self: n.id, Nodes: n.expectedNodes,
		History: history.New(history.Config{Options: n.config.History, FS: vfs.OS{}, Dir: filepath.Join(n.config.DataDir, "history"), Log: n.log}),
		Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
			return n.cluster.ask(ctx, id, transport.CallHistory, question)
		},
	}
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { n.activity.History.Run(ctx) })
	n.onClose(func(context.Context) error { stop(); running.Wait(); return nil })
	n.inBackground(func(ctx context.Context) {
		n.activity.History.AddStart(ctx, n.program.version, len(n.dataFolder.starts.Crashes()) > 0)
	})
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) {
		handleCommand(mux, opsapi.TransfersPath, func(ctx context.Context, q history.Query) (any, error) { return n.activity.Search(ctx, q) })
		handleCommand(mux, opsapi.UsagePath, func(ctx context.Context, q activity.UsageQuery) (any, error) { return n.activity.Usage(ctx, q) })
	})
	return nil
}

// expectedNodes returns the running and the missed nodes.
func (n *Node) expectedNodes() (all []activity.Node) {
	for _, m := range n.allNodes().Members {
		all = append(all, activity.Node{ID: m.ID, Name: m.Name})
	}
	if n.cluster != nil {
		for _, m := range n.cluster.missedNodes() {
			all = append(all, activity.Node{ID: m.ID, Name: cmp.Or(m.Name, m.ID), IsMissed: true})
		}
	}
	return all
}

// describeImages lets the history name and measure images.
func (s *imageService) describeImages(context.Context) error {
	s.activity.Database = activityDatabase{s.db.Images, s.db.Inventory}
	s.activity.StoreOf = func(l image.Location) string {
		if st := s.imageStores.Of(l); st != nil {
			return st.ID
		}
		return l.Metadata[image.StoreKey]
	}
	return nil
}

// trackFetches returns cachestore.Config.TrackFetch. storeOf is nil in front of another Image service. The
// cache then reads from a copy of the file, and package upstream records what that service sends.
func (n *Node) trackFetches(storeOf func(chunk.Object) string) func(chunk.Object) (*meter.Meter, func(error)) {
	if storeOf == nil {
		return nil
	}
	return func(o chunk.Object) (*meter.Meter, func(error)) {
		id, _, _ := strings.Cut(o.Ref, "/")
		e := n.activity.History.Begin(history.Transfer{Kind: history.Fetch, Image: id})
		return e.Meter(), func(err error) {
			store := storeOf(o)
			e.Update(func(t *history.Transfer) { t.Target = store })
			r := history.Result{Outcome: history.Complete, IsPart: true}
			if err != nil && !errors.Is(err, context.Canceled) {
				r.Outcome, r.Err = history.Failed, err
			}
			e.End(r)
		}
	}
}

// activityDatabase implements activity.Database.
type activityDatabase struct {
	*sqlstore.Images
	*sqlstore.Inventory
}
