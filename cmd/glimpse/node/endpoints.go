package node

import (
	"context"
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/proxy/access/identity"
	"glimpse/proxy/upstream"
	"glimpse/registry/base/ask"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
)

const (
	endpointTopic = "endpoint" // the question is a URL; the answer says whether it has passed the node's last probe
	// endpointsFile is in data_dir. With it, a node that starts again after a power cut still misses its load balancer.
	endpointsFile = "endpoints"

	endpointInterval, endpointTimeout = 10 * time.Second, 4 * time.Second
	endpointPatience                  = 30 * time.Second // outlasts the restart of a load balancer
	catalogInterval                   = 5 * time.Minute
	maxEndpointWitnesses              = 8
)

// endpointWatch looks at the service from the side of its users; see diagnosis.Endpoint.
type endpointWatch struct {
	node   *Node
	prober *diagnosis.EndpointProber
	last   atomic.Value // []diagnosis.Endpoint
}

// watchEndpoints returns nil for a node without a catalog, and for the nodes on hypervisors, which may be thousands.
func (n *Node) watchEndpoints() *endpointWatch {
	c := n.config
	if c.Auth.Mode != "keystone" || c.Node.Role == "client" {
		return nil
	}
	t, err := identity.NewTransport(c.Auth.Keystone)
	if err != nil { // the same error stops the start
		return nil
	}
	isOwn := func(id string) bool { return id == n.id || n.cluster != nil && n.cluster.knows(id) }
	w := &endpointWatch{node: n, prober: diagnosis.NewEndpointProber(t, isOwn)}
	file := filepath.Join(c.DataDir, endpointsFile)
	var known []diagnosis.Endpoint
	saved, _ := os.ReadFile(file) // a missing or damaged file is no evidence
	if json.Unmarshal(saved, &known) == nil {
		w.last.Store(known)
	}
	n.addQuestion(endpointTopic, func(_ context.Context, url string) (bool, error) {
		e := w.find(url)
		return e.IsOwn && e.Fault == "" && !e.Since.IsZero(), nil
	})
	n.inBackground(func(ctx context.Context) {
		for read := time.Now(); pause.For(ctx, endpointInterval) == nil; {
			// The operator may have replaced a failing endpoint on purpose.
			refresh := time.Since(read) >= catalogInterval || slices.ContainsFunc(w.all(), diagnosis.Endpoint.Fails)
			if refresh {
				read = time.Now()
			}
			own := slices.Clone(w.probe(ctx, refresh))
			own = slices.DeleteFunc(own, func(e diagnosis.Endpoint) bool { return !e.IsOwn })
			text, _ := json.Marshal(own)
			isNew := !slices.Equal(text, saved) && len(own)+len(saved) > 0
			if isNew && !n.isDataFolderSick() && datadir.WriteNodeFile(file, text, 0o640) == nil {
				saved = text
			}
		}
	})
	return w
}

func (w *endpointWatch) all() []diagnosis.Endpoint {
	if w == nil {
		return nil
	}
	return load[[]diagnosis.Endpoint](&w.last)
}

func (w *endpointWatch) find(url string) diagnosis.Endpoint {
	for _, e := range w.all() {
		if e.URL == url {
			return e
		}
	}
	return diagnosis.Endpoint{URL: url}
}

func (w *endpointWatch) problems() (all []diagnosis.Problem) {
	for _, e := range w.all() {
		all = append(all, e.Problems(endpointPatience)...)
	}
	return all
}

// inCatalog returns the endpoints of users and services. Before the first login, the saved endpoints count.
func (w *endpointWatch) inCatalog(ctx context.Context, refresh bool) (all []diagnosis.Endpoint) {
	k := upstream.KeystoneOf(w.node.health.auth)
	if k == nil || k.ImageService().URLs == nil {
		return w.all()
	}
	if refresh {
		ctx, cancel := context.WithTimeout(ctx, endpointTimeout/2)
		defer cancel()
		k.RefreshImageService(ctx)
	}
	urls := k.ImageService().URLs
	for _, url := range slices.Compact([]string{urls["public"], urls["internal"]}) {
		if url != "" {
			all = append(all, w.find(secret.Redact(url)))
		}
	}
	return all
}

// probe tries all endpoints now. With refresh, it reads the catalog first.
func (w *endpointWatch) probe(ctx context.Context, refresh bool) []diagnosis.Endpoint {
	all, _ := ask.All(w.inCatalog(ctx, refresh), ask.AtOnce, func(e diagnosis.Endpoint) (diagnosis.Endpoint, error) {
		limited, cancel := context.WithTimeout(ctx, endpointTimeout)
		defer cancel()
		e = w.prober.Probe(limited, e)
		e.OthersReach = e.Fails() && w.othersReach(ctx, e.URL)
		return e, nil
	})
	if ctx.Err() == nil {
		w.last.Store(all)
	}
	return all
}

// othersReach tells a fault in the network of this node from a fault that users have.
func (w *endpointWatch) othersReach(ctx context.Context, url string) bool {
	n := w.node
	if n.cluster == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	members, _ := n.possibleWitnesses()
	members = members[:min(len(members), maxEndpointWitnesses)]
	answers, _ := ask.All(members, ask.AtOnce, func(m status.Member) (bool, error) {
		return ask.Node[bool](ctx, n.about(endpointTopic), m.ID, url)
	})
	return slices.Contains(answers, true)
}
