package cachestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
)

func TestDigestsInUseStayKnown(t *testing.T) {
	c := newObservedDigests()
	inUse := chunkID{"p:in use", 0}
	c.add(inUse, chunk.Digest{1}, chunk.SegmentChunks)
	for i := range 2 * maxObservedBytes / (chunk.SegmentChunks * len(chunk.Digest{})) {
		c.add(chunkID{chunk.Key(strconv.Itoa(i)), 0}, chunk.Digest{2}, chunk.SegmentChunks)
		if d, known := c.lookup(inUse); !known || d != (chunk.Digest{1}) {
			t.Fatalf("the digest is lost after %d other segments", i+1)
		}
	}
	if _, known := c.lookup(chunkID{"0", 0}); known || c.size > maxObservedBytes {
		t.Errorf("the cache has %d bytes, and still knows the digests that were used first: %v", c.size, known)
	}
}

// The cache of manifests can refuse each one.
func TestChunksAreVerifiedIfManifestsAreNotCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := randomImage(256 * kib)
		c := testConfig(8)
		c.Manifests = manifest(data)
		s := openStore(t, c, nil)
		s.manifests.segments.Close()
		damaged := slices.Clone(data)
		damaged[200*kib]++
		l := s.NewLevel("home", &origin{data: damaged})
		if got, err := readRange(t.Context(), l, testObject(data), 0, 192*kib); err != nil || !bytes.Equal(got, data[:192*kib]) {
			t.Errorf("%d bytes of the correct chunks, %v", len(got), err)
		}
		if _, err := readRange(t.Context(), l, testObject(data), 0, -1); !errors.Is(err, chunk.ErrCorrupt) {
			t.Errorf("want ErrCorrupt, got %v", err)
		}
	})
}

// droppingManifests drops the object at the start of each request.
type droppingManifests struct {
	manifest
	store *Store
}

func (m *droppingManifests) Segment(ctx context.Context, key chunk.Key, seg, count int) (chunk.Segment, error) {
	m.store.Drop(key)
	time.Sleep(time.Second) // a reader that doesn't wait for the manifest reads the whole chunk
	return m.manifest.Segment(ctx, key, seg, count)
}

func TestDropDuringManifestRequestKeepsVerification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data := randomImage(64 * kib)
		m := &droppingManifests{manifest: data}
		c := testConfig(4)
		c.Manifests = m
		m.store = openStore(t, c, nil)
		l := m.store.NewLevel("home", &origin{data: randomImage(len(data) + 1)[:len(data)]})
		if _, err := readRange(t.Context(), l, testObject(data), 0, -1); !errors.Is(err, chunk.ErrCorrupt) {
			t.Fatalf("want ErrCorrupt, got %v", err)
		}
	})
}
