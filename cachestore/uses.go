package cachestore

import (
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/evict"
)

// Cluster connects the eviction from disk with the other nodes. Its methods must neither block nor call the store.
type Cluster interface {
	// RoleOf returns what the copy of this node is now.
	RoleOf(o chunk.Object, extent int) chunk.Role
	// ReportReads passes the reads of a client to AddReads of the other nodes that own the chunk.
	ReportReads(o chunk.Object, index int, v chunk.Visit)
}

// SetCluster must precede the first read. Without it, the node owns all data.
func (s *Store) SetCluster(c Cluster) { s.cluster = c }

// AddReads counts reads by clients, also of other nodes. It does no I/O.
func (s *Store) AddReads(key chunk.Key, index int, v chunk.Visit) {
	s.touch(chunk.Object{Key: key}, index, evict.Use{Reads: v.Reads, Began: v.Began, Ended: v.Ended})
}

// PurposeOf returns the purpose with which another node should take an object over. It does no I/O.
func (s *Store) PurposeOf(o chunk.Object) chunk.Purpose {
	if s.disk == nil {
		return chunk.ForLater
	}
	if p, ok := s.disk.tier.PurposeOf(o.Key); ok {
		return p
	}
	return chunk.ForArchive // the data was not worth the space here either
}

func (s *Store) touch(o chunk.Object, index int, u evict.Use) {
	if !s.usesDisk(o) {
		return
	}
	if id := s.currentID(o, index); !s.isZero(id) {
		s.disk.tier.Touch(id.key, id.index, u)
	}
}

func (s *Store) useOf(o chunk.Object, index int) evict.Use {
	u := evict.Use{Purpose: o.Purpose, Role: chunk.Owned}
	if s.cluster != nil {
		u.Role = s.cluster.RoleOf(o, s.geometry.ExtentOf(index))
	}
	return u
}

// refusesSecondCopy reports whether a chunk would be a second copy for which the disk has no room.
func (s *Store) refusesSecondCopy(o chunk.Object, index int) bool {
	if o.Purpose != chunk.ForPopular || !s.usesDisk(o) {
		return false
	}
	u, id := s.useOf(o, index), s.currentID(o, index)
	n := int(s.geometry.ChunkLen(index, o.Size))
	return u.Role == chunk.FurtherCopy && !s.disk.tier.HasRoom(id.key, id.index, n, u)
}

// useOf also covers a node that answers for a failed or slow owner.
func (l *Level) useOf(o chunk.Object, index int) evict.Use {
	u := l.store.useOf(o, index)
	switch {
	case !o.Purpose.HasClient():
	case l.class == classHome:
		u.Role = chunk.Owned
	case l.class == classZone:
		u.Role = min(u.Role, chunk.Standby)
	}
	return u
}

// beginUse tells the disk tier that the reader enters a chunk. Of the ranges of a chunk, only the first one does so.
func (r *reader) beginUse() {
	s, o, index := r.store, r.object, r.current.index
	switch {
	case !s.usesDisk(o) || r.pos != s.geometry.ChunkOffset(index):
	case r.mayJoinFetch == nil:
		s.touch(o, index, r.level.useOf(o, index))
	case r.level.class != classClient && s.IsResident(o, index):
		u := s.useOf(o.With(chunk.ForArchive), index) // the lowest purpose changes only the role
		u.IsPassedOn = true
		s.touch(o, index, u)
	}
}

// endUse counts the bytes that a client has got of the current chunk. Only the client's node counts them. So reading
// ahead, relays and repeated fetches add nothing.
func (r *reader) endUse() {
	s, o, index := r.store, r.object, r.current.index
	//mutate:replace bench/sim.TestPopularImagesStay || o.Purpose != chunk.ForClient =>
	if r.current.sent == 0 || o.MemoryOnly || r.mayJoinFetch != nil || o.Purpose != chunk.ForClient {
		return
	}
	reads := chunk.Reads(max(1, r.current.sent*int64(chunk.OneRead)/s.geometry.ChunkLen(index, o.Size)))
	v := chunk.Visit{Reads: reads, Began: r.began, Ended: time.Now()}
	s.AddReads(o.Key, index, v)
	if s.cluster != nil {
		//mutate:delete bench/sim.TestReadsOfFurtherCopiesKeepOwnersCopy
		s.cluster.ReportReads(o, index, v)
	}
}
