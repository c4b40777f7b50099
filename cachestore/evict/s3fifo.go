package evict

const (
	// DefaultSmallShare is the share of the small queue in the S3-FIFO paper.
	DefaultSmallShare = 0.1

	maxFreq   = 3  // as in the paper
	minGhosts = 64 // remembered even by an almost empty cache
)

// The queues of a policy.
const (
	inSmall uint8 = iota
	inMain
	inHeld
)

// S3FIFO is the policy of the paper "FIFO queues are all you need for cache eviction" (SOSP
// 2023). Each key has a cost below 4 Gi. Only one goroutine at a time may use it.
type S3FIFO[K comparable] struct {
	smallShare  float64
	arena       arena[K]
	small, main queue
	held        queue // see Hold
	ghost       ghost
}

// NewS3FIFO returns an empty policy. smallShare is the intended share of the small queue in the
// total cost.
func NewS3FIFO[K comparable](smallShare float64) *S3FIFO[K] {
	return &S3FIFO[K]{
		smallShare: smallShare, arena: newArena[K](),
		small: newQueue(), main: newQueue(), held: newQueue(), ghost: newGhost(),
	}
}

// Len returns the number of keys, also of held ones.
func (s *S3FIFO[K]) Len() int { return s.small.len + s.main.len + s.held.len }

// Cost returns the total cost of the keys that can be evicted.
func (s *S3FIFO[K]) Cost() int64 { return s.small.cost + s.main.cost }

// HeldCost returns the total cost of the held keys.
func (s *S3FIFO[K]) HeldCost() int64 { return s.held.cost }

func (s *S3FIFO[K]) hash(k K) uint32 { return uint32(s.arena.hash(k) >> 32) }

func (s *S3FIFO[K]) queueFor(i int32) *queue {
	return [...]*queue{inSmall: &s.small, inMain: &s.main, inHeld: &s.held}[s.arena.at(i).queue]
}

// Insert adds a key, or changes the cost of a known one. A held key enters the queues like a new one.
func (s *S3FIFO[K]) Insert(k K, cost int64) {
	if i, ok := s.arena.find(k); ok {
		if n := s.arena.at(i); n.queue != inHeld {
			s.queueFor(i).cost += cost - int64(n.cost)
			n.cost = uint32(cost)
			return
		}
		s.Remove(k)
	}
	h, queue := s.hash(k), inSmall
	if s.ghost.contains(h) {
		queue = inMain
	}
	s.ghost.remove(h)
	i := s.arena.add(k, cost, queue)
	pushHead(&s.arena, s.queueFor(i), i)
}

// Hold adds or replaces a key that is not evicted until the next Insert of it.
func (s *S3FIFO[K]) Hold(k K, cost int64) {
	s.Remove(k)
	pushHead(&s.arena, &s.held, s.arena.add(k, cost, inHeld))
}

// IsHeld reports whether Hold protects a key.
func (s *S3FIFO[K]) IsHeld(k K) bool {
	i, ok := s.arena.find(k)
	return ok && s.arena.at(i).queue == inHeld
}

// remember adds a ghost. The limit is three ghosts for four keys of the main queue; the paper
// has one for each key.
func (s *S3FIFO[K]) remember(h uint32) { s.ghost.add(h, max(minGhosts, s.main.len*3/4)) }

// Touch records a use of a key. It ignores unknown keys.
func (s *S3FIFO[K]) Touch(k K) {
	if i, ok := s.arena.find(k); ok {
		s.arena.at(i).freq = min(s.arena.at(i).freq+1, maxFreq)
	}
}

// Remove removes a key that has left the cache without Evict. It ignores unknown keys.
func (s *S3FIFO[K]) Remove(k K) {
	if i, ok := s.arena.find(k); ok {
		unlink(&s.arena, s.queueFor(i), i)
		s.arena.remove(i)
	}
}

// Evict calls canEvict with keys in eviction order until it returns true. It then removes that
// key and returns it. It returns false if no key can be evicted. canEvict must not call the
// policy.
func (s *S3FIFO[K]) Evict(canEvict func(K) bool) (K, bool) {
	if s.isSmallFull() {
		if k, ok := s.evictSmall(canEvict, false); ok {
			return k, true
		}
	}
	if k, ok := s.evictMain(canEvict); ok {
		return k, true
	}
	if k, ok := s.evictSmall(canEvict, true); ok {
		return k, true
	}
	return s.evictMain(canEvict) // evictSmall may have moved a key there
}

// isSmallFull reports whether the small queue has more than its share.
func (s *S3FIFO[K]) isSmallFull() bool {
	return s.small.len > 0 && float64(s.small.cost) > s.smallShare*float64(s.Cost())
}

// evictSmall moves keys that were used more than once to the main queue. If all is false, it stops when the small queue is back
// at its share. Otherwise a new key would be evicted only because popular keys had filled the small queue.
func (s *S3FIFO[K]) evictSmall(canEvict func(K) bool, all bool) (K, bool) {
	for range s.small.len {
		if !all && !s.isSmallFull() {
			break
		}
		i := s.small.tail
		n := s.arena.at(i)
		unlink(&s.arena, &s.small, i)
		switch {
		case n.freq > 1:
			n.freq, n.queue = 0, inMain
			pushHead(&s.arena, &s.main, i)
		case canEvict(n.key):
			k := n.key
			s.remember(s.hash(k))
			s.arena.remove(i)
			return k, true
		default:
			pushHead(&s.arena, &s.small, i)
		}
	}
	var none K
	return none, false
}

// evictMain gives a used key another round, and decrements its frequency. After maxFreq rounds
// all frequencies are 0.
func (s *S3FIFO[K]) evictMain(canEvict func(K) bool) (K, bool) {
	for range s.main.len * (maxFreq + 1) {
		i := s.main.tail
		n := s.arena.at(i)
		unlink(&s.arena, &s.main, i)
		switch {
		case n.freq > 0:
			n.freq--
			pushHead(&s.arena, &s.main, i)
		case canEvict(n.key):
			k := n.key
			s.arena.remove(i)
			return k, true
		default:
			pushHead(&s.arena, &s.main, i)
		}
	}
	var none K
	return none, false
}
