package cachestore

import (
	"sync/atomic"

	"glimpse/cachestore/disk"
)

// byteSource is the place that sent bytes came from. The values are those of meter.Source.
type byteSource uint8

const (
	sourceMemory byteSource = iota
	sourceDisk
	sourcePeer
	sourceOrigin
	sourceCount
)

func (s byteSource) String() string {
	return [sourceCount]string{"memory", "disk", "peer", "origin"}[s]
}

// Stats are the counters since the start of the store, and its gauges.
type Stats struct {
	// Bytes sent to clients, by source. Peer and origin are bytes that the client had to
	// wait for, or that a scout has fetched for it.
	SentMemory, SentDisk, SentPeer, SentOrigin int64
	MemoryBytes, DiskBytes                     int64 // cached now
	EvictedMemory, EvictedDisk                 int64 // bytes
	DiskLimit                                  int64 // bytes that the disk tier may use now
	DiskChunks                                 int64 // files
	RetainedBytes                              int64 // on disk, protected from eviction; see Store.Retain
	// VerifyFailures counts chunks with a wrong digest, by source: memory, disk, peer,
	// origin.
	VerifyFailures map[string]int64
	// BytesNotOnDisk counts bytes of chunks that were not written to disk, because it was
	// full, failing or too slow.
	BytesNotOnDisk int64
	Refetched      int64 // bytes that the origin has sent again, because the cache had no space for them
	Buffers        int   // all chunk buffers
	BuffersInUse   int   // buffers that are not free
	BuffersDirty   int   // buffers that wait for the disk
	BufferWaiters  int   // requests that wait for a buffer
	DiskFailing    bool
	DiskFault      disk.Fault // the reason for DiskFailing
}

type counters struct {
	sent           [sourceCount]atomic.Int64
	verifyFailures [sourceCount]atomic.Int64
	bytesNotOnDisk atomic.Int64
	refetched      atomic.Int64
}

func (c *counters) sentFrom(s byteSource) *atomic.Int64 { return &c.sent[s] }
func (c *counters) addVerifyFailure(s byteSource)       { c.verifyFailures[s].Add(1) }

// Stats returns the current counters and gauges.
func (s *Store) Stats() Stats {
	st := Stats{
		SentMemory: s.stats.sent[sourceMemory].Load(), SentDisk: s.stats.sent[sourceDisk].Load(),
		SentPeer: s.stats.sent[sourcePeer].Load(), SentOrigin: s.stats.sent[sourceOrigin].Load(),
		MemoryBytes: s.memory.residentBytes.Load(), EvictedMemory: s.memory.evictedBytes.Load(),
		BytesNotOnDisk: s.stats.bytesNotOnDisk.Load(), Buffers: s.pool.size(), BuffersInUse: s.pool.usedCount(),
		BufferWaiters:  int(s.pool.waiterCount.Load()),
		Refetched:      s.stats.refetched.Load(),
		VerifyFailures: map[string]int64{},
	}
	for source := range sourceCount {
		st.VerifyFailures[source.String()] = s.stats.verifyFailures[source].Load()
	}
	s.pool.mu.Lock()
	st.BuffersDirty = s.pool.dirtyCount
	s.pool.mu.Unlock()
	if s.disk != nil {
		d := s.disk.tier.Stats()
		st.DiskBytes, st.EvictedDisk, st.DiskLimit, st.DiskChunks = d.Bytes, d.Evicted, d.Limit, d.Chunks
		st.DiskFailing, st.DiskFault = d.Degraded, d.Fault
		st.RetainedBytes = s.disk.tier.RetainedBytes()
	}
	return st
}

// CountSentFromMemory adds to Stats the bytes that a client has got from a memory cache above the store.
func (s *Store) CountSentFromMemory(n int64) { s.stats.sent[sourceMemory].Add(n) }
