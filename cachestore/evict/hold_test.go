package evict

import "testing"

func TestHeldKeysAreNotEvicted(t *testing.T) {
	const keys = 3 * pageNodes
	s := NewS3FIFO[int](DefaultSmallShare)
	for k := range keys {
		s.Insert(k, 1)
	}
	for k := 0; k < keys; k += 2 {
		s.Hold(k, 3)
	}
	s.Insert(0, 1)
	s.Remove(2)
	evicted := 0
	for ; s.Cost() > 0; evicted++ {
		if k, ok := s.Evict(func(int) bool { return true }); !ok || k%2 == 0 && k != 0 {
			t.Fatalf("evicted %d, %v", k, ok)
		}
	}
	const held = keys/2 - 2
	if evicted != keys/2+1 || s.Len() != held || s.HeldCost() != 3*held || !s.IsHeld(4) || s.IsHeld(0) || s.IsHeld(2) {
		t.Errorf("%d keys were evicted, and %d with a cost of %d stay", evicted, s.Len(), s.HeldCost())
	}
}
