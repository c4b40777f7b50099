package imageapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Node is a node that serves images.
type Node struct {
	URL      string // without a slash at the end
	SameZone bool   // in the zone of this machine
	RTT      time.Duration
}

const (
	maxCandidates = 16
	// measureTimeout is the time in which nodes must answer a health check. It is longer if the node list needed more
	// than a quarter of it: the link is then slow or full.
	measureTimeout = 2 * time.Second
	// silenceMemory is the time for which ListNodes does not wait for a silent node again. A command may copy many
	// images.
	silenceMemory = 5 * time.Minute
	// siteDistance is a difference of round trips that busy machines in one site don't reach.
	siteDistance = 10 * time.Millisecond
)

// candidate is a listed node with the result of its health check.
type candidate struct {
	Node
	info   nodeInfo
	urls   []string  // the preferred one first
	err    error     // why the node can't be used
	silent time.Time // when the node has missed its health check
}

// ListNodes returns the endpoint and the listed nodes that have proven themselves, the nearest first. The default zone
// is the one that the service names for this machine, or else that of the endpoint. A user waits for the result, so
// nodes that accept no connection cost little time.
func (s *Session) ListNodes(ctx context.Context, zone string) ([]Node, error) {
	return s.findNodes(ctx, zone, true)
}

// SearchNodes is ListNodes for work in the background: it gives each node the whole time.
func (s *Session) SearchNodes(ctx context.Context, zone string) ([]Node, error) {
	return s.findNodes(ctx, zone, false)
}

func (s *Session) findNodes(ctx context.Context, zone string, hurries bool) ([]Node, error) {
	begin := time.Now()
	t, err := s.fetchNodeList(ctx, zone)
	if err != nil {
		return nil, err
	}
	timeout := max(measureTimeout, 4*time.Since(begin))
	isGuess := zone == "" && t.Caller.Zone == "" && t.Caller.Proxied
	zone = cmp.Or(zone, t.Caller.Zone, t.Self.Zone)
	list := s.selectCandidates(t, zone)
	if hurries {
		s.recallSilence(list)
	}
	endpoint := Node{URL: s.Endpoint}
	if slices.ContainsFunc(list, func(c candidate) bool { return c.err == nil }) {
		// The endpoint works even if it did not answer the health check.
		endpoint.RTT = cmp.Or(s.checkHealth(ctx, list, s.Endpoint, timeout, hurries), timeout)
	}
	if isGuess {
		zone = correctZone(list, zone)
	}
	for i := range list {
		list[i].SameZone = list[i].info.Zone == zone
	}
	// The endpoint is only a reserve if the client reaches what is behind it.
	endpoint.SameZone = t.Self.Zone == zone && !slices.ContainsFunc(list, func(c candidate) bool {
		return c.err == nil && (c.info.ID == t.Self.ID || c.SameZone && t.Caller.Proxied)
	})
	nodes, omitted := splitCandidates(append([]candidate{{Node: endpoint}}, list...))
	obstacle := t.refusal
	if !endpoint.SameZone || !s.isEndpoint(t.Self) {
		obstacle = cmp.Or(obstacle, s.findObstacle(list, zone))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.omitted, s.obstacle = omitted, obstacle
	return nodes, ctx.Err()
}

// selectCandidates returns the nodes that are worth a health check, those of the zone first.
func (s *Session) selectCandidates(t nodeList, zone string) (list []candidate) {
	listed := slices.DeleteFunc(slices.Clone(t.Nodes), func(n nodeInfo) bool { return n.ID == t.Self.ID })
	// The address of a single node is often useless, as behind a tunnel or NAT.
	//mutate:replace TestSingleNodeCostsNoHealthCheck len(listed) > 0 => true
	if (len(listed) > 0 || t.Caller.Direct) && !s.isEndpoint(t.Self) {
		listed = slices.Insert(listed, 0, t.Self)
	}
	for _, n := range listed {
		if n.ID != "" {
			c := candidate{SameZone: n.Zone == zone, info: n}
			c.urls, c.err = s.usableURLs(n)
			list = append(list, c)
		}
	}
	slices.SortStableFunc(list, func(a, b candidate) int {
		return cmp.Or(compareZone(a.Node, b.Node), cmp.Compare(min(len(b.urls), 1), min(len(a.urls), 1)))
	})
	return list[:min(len(list), maxCandidates)]
}

// recallSilence repeats the failures of the nodes that were silent a short time ago.
func (s *Session) recallSilence(list []candidate) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, old := range s.omitted {
		i := slices.IndexFunc(list, func(c candidate) bool { return slices.Equal(c.urls, old.urls) })
		//mutate:false TestDroppedPacketsCostLittleTimeOnce
		if i >= 0 && time.Since(old.silent) < silenceMemory {
			list[i].err, list[i].silent = old.err, old.silent
		}
	}
}

// correctZone returns the zone of the nearest node if the load balancer has chosen a node of a far site.
func correctZone(list []candidate, zone string) string {
	usable := slices.DeleteFunc(slices.Clone(list), func(c candidate) bool { return c.err != nil })
	slices.SortStableFunc(usable, func(a, b candidate) int { return cmp.Compare(a.RTT, b.RTT) })
	i := slices.IndexFunc(usable, func(c candidate) bool { return c.SameZone })
	if i >= 0 && usable[i].RTT > 2*usable[0].RTT+siteDistance {
		return usable[0].info.Zone
	}
	return zone
}

// NodeObstacle returns why the last search has found no usable node in the zone of this machine, with the remedy. It
// returns nil if it has found one, and for a service that has no other address than the endpoint.
func (s *Session) NodeObstacle() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.obstacle
}

func (s *Session) findObstacle(list []candidate, zone string) error {
	if len(list) == 0 || slices.ContainsFunc(list, func(c candidate) bool { return c.err == nil && c.SameZone }) {
		return nil
	}
	cause := list[0].err
	switch {
	case !slices.ContainsFunc(list, func(c candidate) bool { return c.err == nil }):
		return fmt.Errorf("no node can be used directly, so all data passes %s: %w", s.Endpoint, cause)
	case !list[0].SameZone:
		cause = errors.New("the service lists none")
	}
	return fmt.Errorf("no node of the zone %q can be used directly: %w", zone, cause)
}

// FindLateNodes returns the nodes that the last ListNodes has left out and that answer now, the nearest first. In a
// boot storm, working nodes can miss their health check. The search needs no endpoint, so it also helps after the
// endpoint has died.
func (s *Session) FindLateNodes(ctx context.Context, timeout time.Duration) []Node {
	s.mu.Lock()
	list := slices.DeleteFunc(slices.Clone(s.omitted), func(c candidate) bool { return len(c.urls) == 0 })
	s.mu.Unlock()
	for i := range list {
		list[i].err = nil
	}
	s.checkHealth(ctx, list, "", timeout, false)
	nodes, _ := splitCandidates(list)
	return nodes
}

// InheritLateNodes lets FindLateNodes find the nodes that an earlier session with the same endpoint has left out.
func (s *Session) InheritLateNodes(earlier *Session) {
	earlier.mu.Lock()
	omitted := earlier.omitted
	earlier.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.omitted = omitted
}

// splitCandidates returns the usable nodes, the nearest first.
func splitCandidates(list []candidate) (nodes []Node, omitted []candidate) {
	for _, c := range list {
		if c.err == nil {
			nodes = append(nodes, c.Node)
		} else {
			omitted = append(omitted, c)
		}
	}
	slices.SortStableFunc(nodes, func(a, b Node) int { return cmp.Or(compareZone(a, b), cmp.Compare(a.RTT, b.RTT)) })
	return nodes, omitted
}

func compareZone(a, b Node) int {
	switch {
	case a.SameZone == b.SameZone:
		return 0
	case a.SameZone:
		return -1
	}
	return 1
}
