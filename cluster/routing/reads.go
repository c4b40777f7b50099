package routing

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
	"glimpse/registry/base/pause"
)

const (
	reportInterval  = 500 * time.Millisecond
	reportTimeout   = 5 * time.Second
	parallelReports = 8
	maxUnreported   = 16 << 10 // chunks
	chunksPerReport = 256
)

// readChunk is a chunk in a report.
type readChunk struct {
	Key   chunk.Key `json:"key"`
	Index int       `json:"index"`
	Home  string    `json:"home,omitempty"` // the node to which the receiver passes the report
	to    string
}

type readReport struct {
	readChunk
	Reads chunk.Reads `json:"reads"`
	// The times of a chunk.Visit before the report, so the clocks need not agree.
	Began time.Duration `json:"began"`
	Ended time.Duration `json:"ended"`
}

// unreportedReads collects the reads that owners don't know yet. Without reports, the most popular data would look
// idle to its owner, because further copies serve it. A lost report only lets data leave a full disk earlier.
type unreportedReads struct {
	mu    sync.Mutex
	reads map[readChunk]chunk.Visit
	due   chan struct{}
}

// RoleOf implements cachestore.Cluster.
func (r *Router) RoleOf(o chunk.Object, extent int) chunk.Role {
	self := r.cfg.Members.Self()
	zone, home := r.ownersOf(o, extent)
	isHomeFar := self.Edge || r.cfg.HedgeInZoneOnly || o.OriginZone != ""
	switch {
	case home == self.ID, zone == self.ID && isHomeFar:
		return chunk.Owned
	case zone == self.ID:
		return chunk.Standby
	}
	return chunk.FurtherCopy
}

// ownersOf returns the ids of the owner in this zone and of the home owner; "": none.
func (r *Router) ownersOf(o chunk.Object, extent int) (zone, home string) {
	current := r.cfg.Members.Placement()
	for _, n := range r.candidates(current, cluster.HomeOwner, o, extent, 1) {
		home = n.ID
	}
	n, _ := current.Owner(r.cfg.Members.Self().Zone, o.Key, extent)
	return n.ID, home
}

// ReportReads implements cachestore.Cluster. A report takes the way of a request, so it needs no further connections.
func (r *Router) ReportReads(o chunk.Object, index int, v chunk.Visit) {
	self, c := r.cfg.Members.Self().ID, readChunk{Key: o.Key, Index: index}
	c.to, c.Home = r.ownersOf(o, r.cfg.Geometry.ExtentOf(index))
	//mutate:replace TestReadsAreReportedToOtherOwners c.to == self => false
	if c.to == "" || c.to == self {
		c.to = c.Home
	}
	if c.Home == c.to || c.Home == self {
		c.Home = ""
	}
	r.queueReport(c, v)
}

func (r *Router) queueReport(c readChunk, v chunk.Visit) {
	if c.to == "" || c.to == r.cfg.Members.Self().ID {
		return
	}
	u := &r.unreported
	u.mu.Lock()
	defer u.mu.Unlock()
	earlier := u.reads[c]
	if more := v.After(earlier.Ended); more > 0 && len(u.reads) < maxUnreported {
		v.Reads = earlier.Reads.Plus(more)
		u.reads[c] = v
	}
	pause.Wake(u.due)
}

// SendReports sends the reads of clients to ReceiveReport of the owners, until ctx ends.
func (r *Router) SendReports(ctx context.Context, send func(context.Context, placement.Node, []byte) error) {
	for u := &r.unreported; pause.For(ctx, reportInterval) == nil; {
		if pause.Until(ctx, u.due) != nil {
			return
		}
		u.mu.Lock()
		all := u.reads
		u.reads = map[readChunk]chunk.Visit{}
		u.mu.Unlock()
		byNode := map[string][]readReport{}
		for c, v := range all {
			byNode[c.to] = append(byNode[c.to], readReport{c, v.Reads, time.Since(v.Began), time.Since(v.Ended)})
		}
		var senders errgroup.Group
		senders.SetLimit(parallelReports)
		for id, reports := range byNode {
			senders.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, reportTimeout)
				defer cancel()
				n, isMember := r.cfg.Members.Placement().Node(id)
				for part := range slices.Chunk(reports, chunksPerReport) {
					if b, err := json.Marshal(part); !isMember || err != nil || send(ctx, n, b) != nil {
						break // the node has failed
					}
				}
				return nil
			})
		}
		_ = senders.Wait() // never fails
	}
}

// ReceiveReport calls add for each chunk in the report of another node.
func (r *Router) ReceiveReport(report []byte, add func(chunk.Key, int, chunk.Visit)) error {
	const maxText = 1 << 10
	var all []readReport
	isInvalid := func(c readReport) bool { return c.Index < 0 || c.Reads == 0 || len(c.Key)+len(c.Home) > maxText }
	if json.Unmarshal(report, &all) != nil || slices.ContainsFunc(all, isInvalid) {
		return errors.New("invalid report of reads")
	}
	now := time.Now()
	for _, c := range all {
		v := chunk.Visit{Reads: c.Reads, Began: now.Add(-max(0, c.Began)), Ended: now.Add(-max(0, c.Ended))}
		add(c.Key, c.Index, v)
		r.queueReport(readChunk{Key: c.Key, Index: c.Index, to: c.Home}, v)
	}
	return nil
}
