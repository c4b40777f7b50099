package registry

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"glimpse/registry/image"
)

// InvalidationTime is the least time that an invalidation gets to reach a node. A node with a shorter lease, or with
// none, needs the message too, because the node keeps records for an outage.
const InvalidationTime = time.Second

// farTable is the time for a read of the node table from which the database counts as far.
const farTable = 20 * time.Millisecond

// RemoteCaches invalidates records on other nodes.
type RemoteCaches interface {
	// Invalidate calls RecordCache.Invalidate on the node, and waits for it until ctx ends. uploaded reports that the
	// image has just received its data.
	Invalidate(ctx context.Context, node NodeRow, imageID string, uploaded bool) error
}

// Cluster keeps the record caches of all nodes consistent.
//
// After the commit of a write, the writing node reads the node table and sends an
// invalidation to every live node except client nodes. The write returns when each node has
// answered. If a node does not answer, the write waits until the leases of that node have
// expired. A node that is not in the table caches no records, so nobody needs to inform it.
//
// A read that runs at the same time as the write may return the record from before or after
// the write.
type Cluster struct {
	Self         string // id of this node
	Nodes        Nodes
	RemoteCaches RemoteCaches
	Live         func() bool       // Heartbeat.IsLive; always false on a node that must not cache records
	OnSilent     func(node string) // called for each node that did not answer, with "" if the node table could not be read; may be nil
	Log          *slog.Logger
	// MayFetchUpload reports whether the nodes of a zone need the announcement of an upload. nil: all nodes do.
	MayFetchUpload func(m image.Image, zone string) bool
	// IsClient reports whether a node without a lease runs on a hypervisor. Such nodes are too many to wait for.
	IsClient func(NodeRow) bool
}

// isLive reports whether this node may use cached records.
//
//mutate:true TestNodeWithoutHeartbeatStopsCaching
func (c *Cluster) isLive() bool { return c == nil || c.Live() }

// mustReadAgain reports whether a caller that joined an earlier read needs a new one. Other nodes announce no changes
// of a record that is not cacheable, so it may have changed before the call.
func (l *RecordCache) mustReadAgain(id string, f *pendingRead) bool {
	if l.config.Cluster == nil {
		return false
	}
	select {
	case <-f.done:
	default:
		return false // the caller stopped waiting before the end of the read
	}
	if f.err != nil {
		return image.KindOf(f.err) != image.Unavailable
	}
	return f.record.ID != id || !isCacheable(f.record.Status)
}

// updateAndInvalidate updates the record with a method like Images.Update, and invalidates it on all nodes.
func (l *RecordCache) updateAndInvalidate(ctx context.Context, id string, fn func(*image.Image) error,
	update func(context.Context, string, func(*image.Image) error) (image.Image, error),
) (image.Image, error) {
	var cachedID string // id of the record, if nodes may have cached it or may cache it now
	m, err := update(ctx, id, func(m *image.Image) error {
		cachedID = ""
		name, before := m.ID, isCacheable(m.Status)
		if err := fn(m); err != nil {
			return err
		}
		if before || isCacheable(m.Status) {
			cachedID = name
		}
		return nil
	})
	l.invalidateBothIDs(id, m, err)
	if cachedID != "" && mayBeCommitted(err) {
		l.invalidateSaved(ctx, cachedID, err)
		l.invalidateRemote(ctx, cachedID, false)
	}
	return m, err
}

// invalidateEverywhere is called after a write with the result err.
func (l *RecordCache) invalidateEverywhere(ctx context.Context, imageID string, err error) {
	l.Invalidate(imageID)
	l.invalidateSaved(ctx, imageID, err)
	if mayBeCommitted(err) {
		l.invalidateRemote(ctx, imageID, false)
	}
}

// mayBeCommitted reports whether the write is committed or has an unknown outcome.
func mayBeCommitted(err error) bool {
	if err == nil {
		return true
	}
	k := image.KindOf(err)
	return k == image.Unavailable || k == image.Internal
}

// invalidateRemote informs the other nodes. It continues when ctx ends: the write is committed, and the client may
// still receive the response. uploaded reports that the image has just received its data.
func (l *RecordCache) invalidateRemote(ctx context.Context, imageID string, uploaded bool) {
	l.invalidateZones(ctx, imageID, uploaded, func(string) bool { return true })
}

// announceUpload informs the nodes that may fetch a new upload. No node has cached the record of an image that was saving, so the
// other zones need no message, and an absent one delays nothing.
func (l *RecordCache) announceUpload(ctx context.Context, m image.Image) {
	c := l.config.Cluster
	l.invalidateZones(ctx, m.ID, true, func(zone string) bool { return c.MayFetchUpload == nil || c.MayFetchUpload(m, zone) })
}

func (l *RecordCache) invalidateZones(ctx context.Context, imageID string, uploaded bool, includes func(zone string) bool) {
	c := l.config.Cluster
	if c == nil {
		return
	}
	committed := time.Now()
	if uploaded {
		l.invalidateSaved(ctx, imageID, nil) // the image may be new in a store of this zone
	}
	var sending, waiting sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	needsMessage := func(n NodeRow) bool {
		//mutate:replace TestOutageUndoesNoWriteWithAnyLease || !c.IsClient(n) =>
		return n.ID != c.Self && (n.Lease > 0 || !c.IsClient(n)) && includes(n.Zone)
	}
	results := map[nodeRun]chan error{}
	sendOnce := func(n NodeRow) <-chan error {
		run := nodeRun{n.ID, n.Epoch}
		if results[run] == nil {
			result := make(chan error, 1)
			results[run] = result
			sending.Go(func() {
				ctx, cancel := context.WithDeadline(ctx, committed.Add(max(n.Lease, InvalidationTime)))
				defer cancel()
				//mutate:replace TestAcknowledgedWriteIsVisibleOnEveryNode c.RemoteCaches.Invalidate(ctx, n, imageID, uploaded) => ctx.Err()
				result <- c.RemoteCaches.Invalidate(ctx, n, imageID, uploaded)
			})
		}
		return results[run]
	}
	for _, n := range l.likelyNodes() {
		//mutate:false TestFarNodeInvalidatesWhileItReadsNodeTable
		if needsMessage(n) {
			sendOnce(n)
		}
	}
	for _, n := range l.liveNodes(ctx, committed) {
		//mutate:false cmd/tests/systest/cluster.TestLinearizabilityWithMariaDB
		//mutate:false cmd/tests/systest/cluster.TestImageLifecycleBehindLoadBalancer
		if needsMessage(n) {
			result := sendOnce(n)
			waiting.Go(func() { l.awaitLeases(ctx, n, <-result, committed.Add(n.Lease)) })
		}
	}
	waiting.Wait()
}

// nodeRun is a node between a start and a stop.
type nodeRun struct {
	id    string
	epoch uint32
}

// likelyNodes returns the nodes of the last write if the database is far. They get their messages while the node table is read,
// which saves a round trip. Only the table decides for which nodes a write waits.
func (l *RecordCache) likelyNodes() []NodeRow {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastNodes
}

// awaitLeases gets the result of an invalidation. After an error, it waits until all earlier leases of the node have expired.
func (l *RecordCache) awaitLeases(ctx context.Context, n NodeRow, err error, until time.Time) {
	ctx, cancel := context.WithDeadline(ctx, until)
	defer cancel()
	if err == nil {
		return
	}
	l.reportSilentNode(ctx, n, err)
	//mutate:delete cmd/tests/systest/cluster.TestPausedNodeServesNoStaleRecords
	//mutate:delete TestWriteWaitsForLeaseOfSilentNode
	<-ctx.Done()
}

// liveNodes returns no nodes if the table can't be read, and then waits until all leases have expired.
func (l *RecordCache) liveNodes(ctx context.Context, committed time.Time) []NodeRow {
	l.mu.Lock()
	longest := max(l.config.MaxStaleness, l.longestLease, InvalidationTime)
	l.mu.Unlock()
	ctx, cancel := context.WithDeadline(ctx, committed.Add(longest))
	defer cancel()
	all, err := l.config.Cluster.Nodes.LiveNodes(ctx)
	if err != nil {
		l.reportSilentNode(ctx, NodeRow{}, err)
		<-ctx.Done()
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastNodes = nil; time.Since(committed) >= farTable {
		l.lastNodes = all
	}
	for _, n := range all {
		l.longestLease = max(l.longestLease, n.Lease)
	}
	return all
}

// reportSilentNode counts a node that did not answer, and logs it at most once a minute.
func (l *RecordCache) reportSilentNode(ctx context.Context, n NodeRow, err error) {
	c := l.config.Cluster
	if c.OnSilent != nil {
		c.OnSilent(n.ID)
	}
	if !l.shouldLog(n.ID, time.Now()) {
		return
	}
	if n.ID == "" {
		c.Log.WarnContext(ctx, "the node table can't be read: writes wait until the leases of all nodes have expired", "error", err)
		return
	}
	c.Log.WarnContext(ctx, "a node does not answer: writes wait until its leases have expired", "node", n.ID, "name", n.Name, "peer", n.Peer, "error", err)
}

// shouldLog reports whether nothing was logged about the node in the last minute.
func (l *RecordCache) shouldLog(node string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.loggedAt, func(_ string, at time.Time) bool { return now.Sub(at) >= time.Minute })
	if _, ok := l.loggedAt[node]; ok {
		return false
	}
	l.loggedAt[node] = now
	return true
}
