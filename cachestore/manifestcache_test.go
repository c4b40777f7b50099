package cachestore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

var errOutage = errors.New("the database does not answer")

// awayManifest can't be loaded while away is set.
type awayManifest struct {
	manifest
	away atomic.Bool
}

func (m *awayManifest) Segment(ctx context.Context, key chunk.Key, seg, count int) (chunk.Segment, error) {
	if m.away.Load() {
		return nil, errOutage
	}
	return m.manifest.Segment(ctx, key, seg, count)
}

func openWithManifest(t *testing.T, data []byte, d diskTier) (*Store, *awayManifest) {
	m, c := &awayManifest{manifest: data}, testConfig(8)
	c.Manifests = m
	return openStore(t, c, d), m
}

func verifyCopies(t *testing.T, s *Store, o chunk.Object, index int) int {
	t.Helper()
	removed, err := s.VerifyCopies(t.Context(), o, index)
	testkit.Must(t, err)
	return removed
}

// damages are ways in which the second chunk of an image rots.
var damages = map[string]func(second []byte){
	"a byte": func(b []byte) { b[100]++ },
	"zeros":  func(b []byte) { clear(b) },
}

func rot(data []byte, damage func([]byte)) []byte {
	data = slices.Clone(data)
	damage(data[64*kib : 128*kib])
	return data
}

// cacheUnchecked returns the disk of a process that has cached data without comparing it with a manifest.
func cacheUnchecked(t *testing.T, data []byte) *fakeDisk {
	d := newFakeDisk()
	s := openStore(t, testConfig(8), d)
	expectRange(t, s.NewLevel("home", &origin{data: data}), testObject(data), 0, -1, data)
	closeStore(t, s)
	return d
}

func TestChunksAreNotServedWithoutTheirManifest(t *testing.T) {
	data := randomImage(192 * kib)
	o := testObject(data)
	for name, damage := range damages {
		for _, from := range []string{"origin", "disk"} {
			t.Run(name+" from "+from, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := newFakeDisk()
					if from == "disk" {
						d = cacheUnchecked(t, rot(data, damage))
					}
					s, m := openWithManifest(t, data, d)
					m.away.Store(true)
					l := s.NewLevel("home", &origin{data: rot(data, damage)})
					for range 2 * readsBeforeCopy {
						// Another node checks the chunk itself. Its reads must not make the chunk count as checked here.
						if stream, err := l.OpenRange(t.Context(), o, 64*kib, 64*kib); err == nil {
							_, err = io.ReadAll(&streamBody{stream: stream, sent: new(atomic.Int64)})
							if _ = stream.Close(); from == "disk" != (err == nil) {
								t.Errorf("for another node: %v", err)
							}
						}
						if _, err := readRange(t.Context(), l, o, 64*kib, 64*kib); !errors.Is(err, errOutage) {
							t.Fatalf("for a client: %v", err)
						}
					}
					if _, err := s.VerifyCopies(t.Context(), o, 1); !errors.Is(err, errOutage) {
						t.Errorf("the audit: %v", err)
					}
					m.away.Store(false)
					time.Sleep(failedManifestRetry)
					expectRange(t, s.NewLevel("home", &origin{data: data}), o, 0, -1, data)
				})
			})
		}
	}
}

func TestCheckedChunksAreServedDuringOutage(t *testing.T) {
	data := randomImage(192 * kib)
	o := testObject(data)
	t.Run("the manifest was loaded", func(t *testing.T) {
		for _, d := range []*fakeDisk{newFakeDisk(), cacheUnchecked(t, data)} {
			s, m := openWithManifest(t, data, d)
			testkit.Must(t, s.LoadManifest(t.Context(), o))
			m.away.Store(true)
			expectRange(t, s.NewLevel("home", &origin{data: data}), o, 0, -1, data)
		}
	})
	t.Run("the cache has lost the manifest", func(t *testing.T) {
		s, m := openWithManifest(t, data, nil)
		l := s.NewLevel("home", &origin{data: data})
		expectRange(t, l, o, 0, -1, data)
		m.away.Store(true)
		s.manifests.removeObject(o.Key)
		s.memory.remove(chunkID{o.Key, 1})
		expectRange(t, l, o, 0, -1, data)
		s.memory.remove(chunkID{o.Key, 1})
		rotten := s.NewLevel("home", &origin{data: rot(data, damages["a byte"])})
		// Repeated mismatches end the trust in the digest, so the read can also fail for the lack of a manifest.
		if _, err := readRange(t.Context(), rotten, o, 0, -1); !errors.Is(err, chunk.ErrCorrupt) && !errors.Is(err, errOutage) {
			t.Errorf("a wrong chunk: %v", err)
		}
		if _, err := readRange(t.Context(), rotten, o, 0, -1); err == nil {
			t.Error("the wrong chunk is accepted at the second attempt")
		}
	})
}

func TestWrongChunksOfEarlierProcessAreDropped(t *testing.T) {
	data := randomImage(192 * kib)
	o := testObject(data)
	for name, damage := range damages {
		t.Run(name+" by a read", func(t *testing.T) {
			s, _ := openWithManifest(t, data, cacheUnchecked(t, rot(data, damage)))
			expectRange(t, s.NewLevel("home", &origin{data: data}), o, 64*kib, -1, data[64*kib:])
		})
		t.Run(name+" by an audit", func(t *testing.T) {
			s, _ := openWithManifest(t, data, cacheUnchecked(t, rot(data, damage)))
			if verifyCopies(t, s, o, 0) != 0 || verifyCopies(t, s, o, 1) != 1 || s.IsResident(o, 1) {
				t.Error("the audit has not removed exactly the wrong chunk")
			}
		})
	}
}

// manifestOfKey is the manifest of one key. Other keys have none.
type manifestOfKey struct {
	manifest
	key chunk.Key
}

func (m manifestOfKey) Segment(ctx context.Context, key chunk.Key, seg, count int) (chunk.Segment, error) {
	if key != m.key {
		return nil, nil
	}
	return m.manifest.Segment(ctx, key, seg, count)
}

func TestRenamedChunksAreComparedWithTheManifest(t *testing.T) {
	data := randomImage(192 * kib)
	rotten, private := rot(data, damages["a byte"]), testObject(data)
	shared, c := withKey(private, "c:shared"), testConfig(8)
	c.Manifests = manifestOfKey{data, shared.Key}
	s := openStore(t, c, nil)
	expectRange(t, s.NewLevel("home", &origin{data: rotten}), private, 0, -1, rotten)
	testkit.Must(t, s.LoadManifest(t.Context(), shared))
	s.Rename(private.Key, shared)
	if got, err := readRange(t.Context(), s.NewLevel("home", &origin{data: data}), shared, 0, -1); !bytes.Equal(got, data) {
		t.Errorf("%d bytes, which are not those of the manifest: %v", len(got), err)
	}
}
