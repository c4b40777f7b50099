package disk

import (
	"errors"
	"slices"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// A call for a chunk starts a probe after lateChunkTime. The file hangs if the call still runs stuckMargin after
	// a good probe. Both times together are shorter than maxLag.
	lateChunkTime = 3 * time.Second
	stuckMargin   = time.Second
	// With more than maxStuckObjects, the disk is the better explanation.
	maxStuckObjects = 2
)

var errStuckFile = errors.New("a file of the object hangs")

// chunkFile identifies the file of a chunk.
type chunkFile struct {
	object            keyHash
	index, generation uint32
}

// stuckObjects have a file that hangs on a working disk. The tier neither reads nor writes their chunks. The cause may
// be the directory, and a download would then wait again for each chunk.
type stuckObjects struct {
	turn    chan struct{} // has an element while a goroutine uses objects; other goroutines try again later
	objects map[*object]*stuckObject
}

type stuckObject struct {
	since time.Time
	calls []*meteredCall
}

func (s *stuckObjects) unlessBusy(fn func()) {
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
		fn()
	default:
	}
}

func (o *object) isStuck() bool {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	return o.stuck
}

func (o *object) setStuck(stuck bool) {
	o.shard.mu.Lock()
	defer o.shard.mu.Unlock()
	o.stuck = stuck
}

// examineChunk takes the object of a late call out of use if the disk reads another file in time. The caller has the
// turn.
func (t *Tier) examineChunk(g *guardedFS, late *meteredCall) {
	err := t.probe(g, suspicionProbe, true)
	if pause.For(g.ctx, stuckMargin) != nil || err != nil || late.ended.Load() {
		return
	}
	o := t.holdObject(late.chunk.object, true)
	defer t.releaseObject(o)
	s := t.stuck.objects[o]
	if s == nil {
		if len(t.stuck.objects) == maxStuckObjects {
			return
		}
		s = &stuckObject{since: time.Now()}
		t.stuck.objects[t.holdObject(o.hash, true)] = s
		o.setStuck(true)
		t.log.Warn("a file on the cache disk hangs: its image bypasses the disk", "path", o.hash.dir(t.dir))
	}
	isOfObject := func(c *meteredCall) bool { return c.chunk != nil && c.chunk.object == o.hash }
	s.calls = append(s.calls, g.meter.abandon(errStuckFile, isOfObject)...)
}

// releaseStuck takes objects into use again after their calls have returned, without the files of these calls. The
// caller has the turn.
func (t *Tier) releaseStuck() {
	isRunning := func(c *meteredCall) bool { return !c.ended.Load() }
	for o, s := range t.stuck.objects {
		if time.Since(s.since) < relapsePause || slices.ContainsFunc(s.calls, isRunning) {
			continue
		}
		for _, c := range s.calls {
			t.removeGeneration(o.hash, c.chunk.index, c.chunk.generation)
		}
		delete(t.stuck.objects, o)
		o.setStuck(false)
		t.releaseObject(o)
	}
}
