package cachestore

import (
	"context"
	"errors"
	"os"

	"glimpse/cachestore/chunk"
	"glimpse/cachestore/disk"
	"glimpse/cachestore/evict"
)

// diskTier is the part of disk.Tier that a Store uses. Tests replace it.
type diskTier interface {
	Lookup(key chunk.Key, index int) (d chunk.Digest, length int, zero, ok bool)
	MarkPresent(key chunk.Key, have []bool)
	Changes() int64
	OpenChunk(ctx context.Context, key chunk.Key, index int) (diskChunk, error)
	Reserve(n int) bool
	WriteChunk(ctx context.Context, key chunk.Key, index int, data []byte, d chunk.Digest) error
	MarkZero(key chunk.Key, index int) error
	Admit(key chunk.Key, index, n int, u evict.Use) bool
	HasRoom(key chunk.Key, index, n int, u evict.Use) bool
	Touch(key chunk.Key, index int, u evict.Use)
	PurposeOf(key chunk.Key) (chunk.Purpose, bool)
	ArchiveBytes() int64
	Retain(extents map[chunk.Key][]bool)
	RemoveChunk(key chunk.Key, index int)
	RemoveCorrupt(key chunk.Key, index int) bool
	RemoveObject(key chunk.Key)
	RenameObject(from, to chunk.Key) error
	RecordObject(o chunk.Object)
	Objects() []chunk.Object
	RetainedBytes() int64
	RetainLimit() int64
	Stats() disk.Stats
	FreeSpace() (free, total int64, err error)
	Check(ctx context.Context)
	OnFaultChange(fn func())
	SetLimits(l disk.Limits)
	PruneRequests() <-chan struct{}
	Prune(ctx context.Context) (evicted int, err error)
	Close(ctx context.Context) error
}

// diskChunk is an open chunk on disk; see disk.Chunk.
type diskChunk interface {
	Len() int
	Digest() chunk.Digest
	ReadBlocks(buf []byte, off int) ([]byte, error)
	File(off, end int64) (*os.File, bool)
	Verify() error
	ComputeDigest() (chunk.Digest, error)
	IsDeleted() bool
	Close() error
}

// diskAdapter makes a disk.Tier a diskTier.
type diskAdapter struct{ *disk.Tier }

func (t diskAdapter) OpenChunk(ctx context.Context, key chunk.Key, index int) (diskChunk, error) {
	return t.Tier.OpenChunk(ctx, key, index)
}

func isNotOnDisk(err error) bool { return errors.Is(err, disk.ErrMiss) }
