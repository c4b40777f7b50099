package pull

import (
	"context"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"glimpse/bench/testkit"
)

// Random operations never lose a chunk, never queue it twice, and never have more than two
// tasks fetch it. In the end, all chunks are done.
func TestSchedulerFinishesEveryChunk(t *testing.T) {
	testkit.Property(t, func(t *rapid.T) {
		want := rapid.SliceOfN(rapid.Bool(), 1, 40).Draw(t, "want")
		extent := rapid.IntRange(1, 9).Draw(t, "extent")
		s := newScheduler(want, extent)
		for _, p := range s.pending {
			if p.from/extent != (p.to-1)/extent || slices.Contains(want[p.from:p.to], false) {
				t.Fatalf("range %v with extents of %d, wanted chunks %v", p, extent, want)
			}
		}
		now := time.Now()
		n := &node{}
		type fetch struct {
			*task
			next int
		}
		var fetches []*fetch
		overtaken := map[*task]bool{}
		begin := func() {
			r, _ := s.pickTaskLocked(now)
			if r == nil {
				return
			}
			fetches = append(fetches, &fetch{r, r.from})
			s.assignNode(r, n, func(error) { overtaken[r] = true })
		}
		check := func() {
			waiting := make([]int, len(want))
			for _, p := range s.pending {
				for i := p.from; i < p.to; i++ {
					waiting[i]++
				}
			}
			left := 0
			for i := range want {
				activeTasks := 0
				for r := range s.active {
					if r.next <= i && i < r.to {
						activeTasks++
					}
				}
				if !s.done[i] {
					left++
				}
				if !s.done[i] && waiting[i]+activeTasks == 0 || waiting[i] > 1 || activeTasks > 2 || waiting[i] == 1 && activeTasks > 0 {
					t.Fatalf("chunk %d: done %v, pending %d times, active %d times", i, s.done[i], waiting[i], activeTasks)
				}
			}
			if left != s.remaining {
				t.Fatalf("%d chunks remain, the scheduler counts %d", left, s.remaining)
			}
			for r := range s.active {
				if r.next < r.to && !slices.Contains(s.done[r.next:r.to], false) && !overtaken[r] {
					t.Fatalf("a task was not canceled after all its chunks were done: %+v", r)
				}
			}
		}
		end := func(k int) {
			s.releaseTask(fetches[k].task)
			fetches = slices.Delete(fetches, k, k+1)
		}
		t.Repeat(map[string]func(*rapid.T){
			"": func(*rapid.T) { check() },
			"begin": func(t *rapid.T) {
				now = now.Add(time.Duration(rapid.IntRange(0, 3000).Draw(t, "ms")) * time.Millisecond)
				begin()
			},
			"go on": func(t *rapid.T) {
				if len(fetches) == 0 {
					t.Skip()
				}
				k := rapid.IntRange(0, len(fetches)-1).Draw(t, "which")
				f := fetches[k]
				if !s.isWanted(f.task, f.next) {
					end(k)
					return
				}
				if rapid.IntRange(0, 4).Draw(t, "spoilt") == 0 {
					s.rejectChunk(f.task, f.next, n)
				} else {
					s.finishChunk(f.task, f.next, 1)
				}
				f.next++
			},
			"fail": func(t *rapid.T) {
				if len(fetches) > 0 {
					end(rapid.IntRange(0, len(fetches)-1).Draw(t, "which"))
				}
			},
		})
		for len(fetches) > 0 {
			end(0)
		}
		for range 10 * len(want) {
			r, _, err := s.nextTask(context.Background())
			if err != nil || r == nil {
				break
			}
			for i := r.from; s.isWanted(r, i); i++ {
				s.finishChunk(r, i, 1)
			}
			s.releaseTask(r)
		}
		check()
		if s.remaining != 0 {
			t.Fatalf("%d chunks were never finished", s.remaining)
		}
	})
}

// If the duplicate of a slow chunk fails, the chunk is duplicated again.
func TestSlowChunkIsDuplicatedAgain(t *testing.T) {
	s := newScheduler([]bool{true}, 1)
	now := time.Now()
	first, _ := s.pickTaskLocked(now)
	for i, end := range []func(*task){
		s.releaseTask,
		func(r *task) {
			s.rejectChunk(r, 0, &node{})
			s.releaseTask(r)
		},
		s.releaseTask,
	} {
		now = now.Add(duplicateDelay)
		second, _ := s.pickTaskLocked(now)
		if second == nil || second.from != first.from {
			t.Fatalf("attempt %d: the chunk was not duplicated", i+1)
		}
		if third, _ := s.pickTaskLocked(now.Add(duplicateDelay)); third != nil {
			t.Fatalf("attempt %d: three tasks fetch the chunk", i+1)
		}
		end(second)
	}
}
