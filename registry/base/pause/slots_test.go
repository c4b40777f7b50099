package pause

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlotsPreferProjectWithFewestTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSlots(3, 2)
		ctx, cancel := context.WithCancel(t.Context())
		running := map[string]int{}
		wait := func(project string) {
			go func() {
				if s.Wait(ctx, project, 0) {
					running[project]++
				}
			}()
			synctest.Wait()
		}
		for range 4 {
			wait("a")
		}
		wait("b")
		wait("c")
		if running["a"] != 2 || running["b"] != 1 || running["c"] != 0 || s.CanTake("") {
			t.Fatalf("one project uses all slots, or too few: %v", running)
		}
		s.Release("a")
		synctest.Wait()
		if running["a"] != 2 || running["c"] != 1 {
			t.Errorf("a project with a running task came first: %v", running)
		}
		if s.Wait(ctx, "a", 4) || s.Take("a") {
			t.Error("more tasks than allowed")
		}
		cancel()
		synctest.Wait()
		if len(s.waiting) > 0 {
			t.Error("a task waits for ever")
		}
	})
}

func TestSlotStaysFreeForQueuedProject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewSlots(3, 3)
		s.SetQueued([]string{"a", "b", "b"})
		if first := s.Take("a"); !first || !s.Take("a") || s.Take("a") || !s.CanTake("b") {
			t.Fatalf("want one free slot for b: %v", s.used)
		}
		if began := time.Now(); !s.Wait(t.Context(), "a", 0) || time.Since(began) != queuedFor {
			t.Errorf("a queue that has stopped kept the slot for %v", time.Since(began))
		}
	})
}
