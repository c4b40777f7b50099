package routing

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync/atomic"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
	"glimpse/cluster/placement"
)

// noFetch is a value of Request.Follow that names no fetch. The node then returns only complete chunks.
const noFetch = 1

// chainFetch is a failoverStream as the chains of one owner know it.
type chainFetch struct {
	id    uint64
	owner string

	pos    atomic.Int64 // the chunks before this byte have left the fetch
	failed atomic.Bool  // the owner's answer is an error that also applies to the followers

	followed bool // guarded by Router.mu
}

// chainFor returns the place of the stream in the chains of a step's owner, or nothing if it must read from the owner itself.
func (r *failoverStream) chainFor(s step) cluster.Chain {
	if r.fetch != nil && r.fetch.owner != s.node.ID {
		r.leaveChain()
	}
	self := r.r.cfg.Members.Self()
	inZone := r.owner == 0 && s.owner == cluster.ZoneOwner
	//mutate:replace TestOnlySuitableNodesRelay && !r.r.cfg.HedgeInZoneOnly =>
	//mutate:replace TestOnlySuitableNodesRelay && !self.Edge =>
	acrossZones := r.owner == cluster.ZoneOwner && !r.r.cfg.HedgeInZoneOnly && !self.Edge
	//mutate:replace TestOnlySuitableNodesRelay !chunk.IsBulk(r.ctx) => false
	if !chunk.IsBulk(r.ctx) || r.unchained || !inZone && !acrossZones {
		return cluster.Chain{}
	}
	if r.fetch == nil {
		r.fetch = &chainFetch{id: noFetch + 1 + rand.Uint64N(1<<52), owner: s.node.ID}
		r.fetch.pos.Store(r.pos)
		r.r.mu.Lock()
		r.r.chainFetches[r.fetch.id] = r.fetch
		r.r.mu.Unlock()
	}
	//mutate:replace TestOnlySuitableNodesRelay self.Role == placement.Member => true
	relays := self.Role == placement.Member && self.State != placement.Draining && r.r.client != nil && !r.r.isSlow()
	return cluster.Chain{Fetch: r.fetch.id, Relays: relays, Avoid: r.r.relays.avoided()}
}

// leaveChain lets no further node follow. A stream with followers joins no other chain, because another owner does not know them,
// and could name one of them as the source.
func (r *failoverStream) leaveChain() {
	if r.fetch == nil {
		return
	}
	r.r.mu.Lock()
	defer r.r.mu.Unlock()
	delete(r.r.chainFetches, r.fetch.id)
	//mutate:replace TestFetchWithFollowersJoinsNoSecondChain r.fetch.followed => false
	r.unchained = r.unchained || r.fetch.followed
	r.fetch = nil
}

// followRelay reports whether the error of a step names a relay. The relay is then the next step, and the owner the one after it.
func (r *failoverStream) followRelay(owner step, err error) bool {
	relay := (*cluster.OtherOwnerError)(nil)
	if r.fetch == nil || r.unchained || owner.node.ID == "" || !errors.As(err, &relay) {
		return false
	}
	//mutate:delete TestStormLeavesCopiesOnDisk
	r.r.popularity.recordHint(extentID{r.object.Key, r.extent().extent})
	// An owner does not count the attempts of a fetch that it has no room for.
	if r.relaysTried++; r.relaysTried > maxRelaysTried {
		r.unchained = true
	}
	open := func(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
		return r.r.openRelay(ctx, owner, relay, o, off, n)
	}
	r.steps = append([]step{{relay: true, open: open}, owner}, r.steps...)
	return true
}

// finalError passes an error about the data to the followers too. Otherwise they would try a failing store one after the other.
// The error of a step outside the chain may apply only to this node. So may the error of the attempt that follows ErrCorrected.
func (r *failoverStream) finalError(s step, err error) error {
	//mutate:replace TestErrorOfRelayStaysWithRelay s.node.ID == r.fetch.owner => true
	//mutate:replace TestErrorOfRelayStaysWithRelay && !errors.Is(err, chunk.ErrCorrected) =>
	if r.fetch != nil && (s.relay || s.node.ID == r.fetch.owner) && !errors.Is(err, chunk.ErrCorrected) {
		//mutate:delete TestErrorOfStoreReachesWholeChainAtOnce
		r.fetch.failed.Store(true)
	}
	return err
}
