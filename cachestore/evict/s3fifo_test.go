package evict

import (
	"math/rand/v2"
	"testing"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"pgregory.net/rapid"

	"glimpse/bench/testkit"
)

func policies() map[string]*S3FIFO[int] {
	return map[string]*S3FIFO[int]{"both queues": NewS3FIFO[int](DefaultSmallShare), "main queue only": NewS3FIFO[int](0)}
}

// After any sequence of calls a policy knows exactly the keys that were inserted and neither
// removed nor evicted, and their total cost.
func TestPolicyTracksKeysAndCost(t *testing.T) {
	for name := range policies() {
		t.Run(name, func(t *testing.T) {
			testkit.Property(t, func(t *rapid.T) {
				p, want := policies()[name], map[int]int64{}
				for range rapid.IntRange(1, 200).Draw(t, "steps") {
					k := rapid.IntRange(0, 20).Draw(t, "key")
					switch rapid.IntRange(0, 4).Draw(t, "call") {
					case 0, 1:
						cost := rapid.Int64Range(0, 100).Draw(t, "cost")
						p.Insert(k, cost)
						want[k] = cost
					case 2:
						p.Touch(k)
					case 3:
						p.Remove(k)
						delete(want, k)
					case 4:
						pinned := rapid.IntRange(0, 20).Draw(t, "pinned")
						evicted, ok := p.Evict(func(k int) bool { return k != pinned })
						_, known := want[evicted]
						switch {
						case ok && (!known || evicted == pinned):
							t.Fatalf("key %d was evicted", evicted)
						case !ok && len(want) > 1:
							t.Fatalf("none of %d keys was evicted", len(want))
						case ok:
							delete(want, evicted)
						}
					}
					var cost int64
					for _, c := range want {
						cost += c
					}
					if p.Len() != len(want) || p.Cost() != cost {
						t.Fatalf("%d keys with cost %d, want %d with %d", p.Len(), p.Cost(), len(want), cost)
					}
				}
			})
		})
	}
}

// The only key that can be evicted is popular, so that the same call moves it to the main queue
// first.
func TestPromotedKeyIsEvictedInSameCall(t *testing.T) {
	p := NewS3FIFO[string](DefaultSmallShare)
	p.Insert("popular", 0)
	p.Touch("popular")
	p.Touch("popular")
	p.Insert("pinned", 0)
	if k, ok := p.Evict(func(k string) bool { return k != "pinned" }); !ok || k != "popular" {
		t.Errorf("evicted %q, %v", k, ok)
	}
}

// countHits replays a trace on a cache with the given number of keys.
func countHits(p *S3FIFO[int], size int, trace []int) (hits int) {
	cached := map[int]bool{}
	for _, k := range trace {
		if cached[k] {
			hits++
			p.Touch(k)
			continue
		}
		for len(cached) >= size {
			evicted, ok := p.Evict(func(int) bool { return true })
			if !ok {
				break
			}
			delete(cached, evicted)
		}
		p.Insert(k, 1)
		cached[k] = true
	}
	return hits
}

// Popular keys that fit into the cache are read again and again, mixed with a scan of keys that
// are read once. This happens when many instances boot while somebody copies all images.
func TestScanDoesNotEvictPopularKeys(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	const size, popular = 1000, 600
	var trace []int
	scan := 1 << 20
	for range 200_000 {
		if r.IntN(2) == 0 {
			trace = append(trace, r.IntN(popular))
			continue
		}
		scan++
		trace = append(trace, scan)
	}
	s3fifoHits, lruHits := countHits(NewS3FIFO[int](DefaultSmallShare), size, trace), 0
	lru, err := simplelru.NewLRU[int, bool](size, nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range trace {
		if _, ok := lru.Get(k); ok {
			lruHits++
		}
		lru.Add(k, true)
	}
	t.Logf("%d requests: %d hits with S3-FIFO, %d with LRU", len(trace), s3fifoHits, lruHits)
	if s3fifoHits < lruHits+len(trace)*8/100 {
		t.Errorf("S3-FIFO has %d hits, LRU %d: the difference is less than 8%% of the requests", s3fifoHits, lruHits)
	}
}

func TestEvictReturnsNothingWhenAllKeysArePinned(t *testing.T) {
	for name, p := range policies() {
		for k := range 100 {
			p.Insert(k, 1)
			p.Touch(k)
		}
		if k, ok := p.Evict(func(int) bool { return false }); ok {
			t.Errorf("%s: evicted %d", name, k)
		}
		if p.Len() != 100 {
			t.Errorf("%s: %d keys are lost", name, 100-p.Len())
		}
	}
}
