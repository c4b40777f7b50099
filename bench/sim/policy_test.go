package sim

import (
	"math"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"glimpse/bench/testkit"
)

// All policies miss only the first read of each chunk if the cache is large enough, and no policy has
// more hits than the perfect one.
func TestPoliciesStayWithinBounds(t *testing.T) {
	trace := Churn(4, 1500)
	all := trace.Footprint()
	best := replay(trace, newPerfectCache(all/10, trace)).Hits
	for _, p := range Policies {
		if hits := replay(trace, p.newCache(all/10, trace)).Hits; hits > best || hits < best/3 {
			t.Errorf("%s: hit ratio %.3f, the perfect one is %.3f", p.Name, hits, best)
		}
		reads := 0
		trace.forEachChunk(func(chunkID, int64) { reads++ })
		want := 1 - float64(all)/float64(reads)
		if hits := replay(trace, p.newCache(all*11/10+100, trace)).Hits; math.Abs(hits-want) > 1e-9 {
			t.Errorf("%s: hit ratio %.4f with space for all chunks, want %.4f", p.Name, hits, want)
		}
	}
}

// The model is the algorithm in the paper, with a slice instead of a list.
func TestSieveFollowsItsPaper(t *testing.T) {
	type node struct {
		id      chunkID
		visited bool
	}
	testkit.Property(t, func(t *rapid.T) {
		size := rapid.IntRange(1, 6).Draw(t, "size")
		s, queue, hand := newSieve(size), []node{}, 0 // the oldest chunk is the first
		for range rapid.IntRange(1, 100).Draw(t, "reads") {
			id := chunkID(rapid.IntRange(0, 9).Draw(t, "chunk"))
			i := slices.IndexFunc(queue, func(n node) bool { return n.id == id })
			if hit := s.read(id); hit != (i >= 0) {
				t.Fatalf("chunk %d: hit %v, want %v", id, hit, i >= 0)
			}
			if i >= 0 {
				queue[i].visited = true
				continue
			}
			if len(queue) == size {
				for ; queue[hand].visited; hand = (hand + 1) % size {
					queue[hand].visited = false
				}
				if queue = slices.Delete(queue, hand, hand+1); hand == len(queue) {
					hand = 0 // after the newest chunk follows the oldest one
				}
			}
			queue = append(queue, node{id: id})
		}
	})
}

func TestBootsReadRecordedChunks(t *testing.T) {
	trace := Boots(1, 1)
	recorded, chunks := readBoot()
	if len(recorded) != 255 || chunks != 91 {
		t.Errorf("%d reads of %d chunks were recorded", len(recorded), chunks)
	}
	whole, partial := 0, 0
	for _, r := range trace.Requests {
		if r.From < 0 || r.To != r.From+1 || r.To > trace.Sizes[r.Image] {
			t.Fatalf("%+v of an image of %d chunks", r, trace.Sizes[r.Image])
		}
		if r.Bytes == 0 {
			whole++
		} else {
			partial++
		}
	}
	if partial%len(recorded) != 0 || partial < 250*len(recorded) || whole < 50*chunks {
		t.Errorf("%d reads of whole chunks and %d others", whole, partial)
	}
}
