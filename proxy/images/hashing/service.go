package hashing

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/hashing/spool"
	"glimpse/proxy/images/origin"
	"glimpse/registry"

	lru "github.com/hashicorp/golang-lru/v2"
)

// Cache is the part of the cache that this package uses.
type Cache interface {
	// Open reads a range of an object.
	Open(ctx context.Context, o chunk.Object, off, n int64) (chunk.Body, error)
	// Peek calls fn with the verified data of a chunk if the cache has it. It reads nothing from the store.
	Peek(ctx context.Context, o chunk.Object, index int, fn func([]byte) error) (bool, error)
	// Digests returns the digests of an object's chunks as the cache has fetched them, by segment.
	Digests(key chunk.Key, count int) iter.Seq2[int, chunk.Segment]
	// Rename files the chunks of an object under another key.
	Rename(from chunk.Key, to chunk.Object)
	// Drop forgets the chunks of an object.
	Drop(key chunk.Key)
}

// Registry contains the images, the queue of images to hash, and the results.
type Registry interface {
	registry.Images
	registry.HashJobs
	registry.Manifests
}

// Config configures a Service.
type Config struct {
	Registry  Registry
	Resolver  *origin.Resolver
	Reader    *origin.Reader
	Stores    *origin.Stores
	Cache     Cache
	Limit     *Limit
	Geometry  chunk.Geometry
	HashAlgo  string        // sha256 | sha512
	Clustered bool          // other nodes hash the images that this one can't read
	Spool     *spool.Spool  // for results while the registry does not answer; nil: they are lost
	LeaseTime time.Duration // for which an image is reserved for one node; 0: a minute
	Log       *slog.Logger  // nil: no log
	// TellNodes calls Answer on all other nodes, and waits for them until ctx ends. nil: there are none.
	TellNodes func(ctx context.Context, message []byte)
	// OnMark is called after this node (isOwn) or another one has marked data as wrong. It must not block. May be nil.
	OnMark func(o chunk.Object, isOwn bool)
}

// Service hashes images in the background.
type Service struct {
	cfg    Config
	cached *cachedImages
	wake   chan struct{} // see Due
	inWork sync.Map      // keys of the objects that the queue hashes now: cachedImages ignores them

	rejected *lru.Cache[string, time.Time] // by the ids of images; see Reject

	unsaved             unsavedResults
	loaded              chan struct{} // see Loaded
	lost                atomic.Int64  // results that were neither saved nor stored on disk
	matched, mismatched atomic.Int64
}

// Stats count the images that were hashed in the background.
type Stats struct {
	Matched    int64 // images with correct data, or without a hash in the record
	Mismatched int64 // images with other data than their hash says
}

// New returns a Service that hashes cached images. The caller repeats HashQueued for the others, and SaveUnsaved.
func New(c Config) *Service {
	c.LeaseTime = cmp.Or(c.LeaseTime, time.Minute)
	c.Geometry = cmp.Or(c.Geometry, chunk.DefaultGeometry)
	c.Log = cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	s := &Service{cfg: c, wake: make(chan struct{}, 1), loaded: make(chan struct{}, 1)}
	s.rejected, _ = lru.New[string, time.Time](maxRejections) // fails only for a size of 0
	c.Resolver.SetCheckChanged(s.checkChanged)
	s.wake <- struct{}{} // images may wait since the last stop
	s.loadUnsaved()
	s.cached = newCachedImages(s)
	return s
}

// Close ends the hashing of cached images and waits for it.
func (s *Service) Close(ctx context.Context) error { return s.cached.close(ctx) }

// Stats returns the counters.
func (s *Service) Stats() Stats {
	return Stats{Matched: s.matched.Load(), Mismatched: s.mismatched.Load()}
}
