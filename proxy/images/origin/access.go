package origin

import (
	"cmp"
	"errors"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/dial"
)

const (
	maxAccesses = 1000
	// maxSuspects limits the objects of one access that have their own fault, and so their own probes.
	maxSuspects = 16
	// After sampleLife, a newer read replaces the sample, whose object may be gone.
	sampleLife = time.Minute
)

// access is the way from this node to one server or folder of a store.
type access struct {
	meter
	throttled atomic.Int64 // Unix milliseconds of the last backends.ErrSlowDown

	mu       sync.Mutex
	fault    *fault                      // of the whole server or folder; nil: the access works
	suspects map[backends.Locator]*fault // of single objects
	cleared  time.Time                   // when the last probe of the whole access has succeeded
	lastGood backends.Locator            // has delivered the last data
	stored   []backends.Locator          // some objects that the registry knows
	storedAt time.Time
}

// fault is a suspicion until probes confirm it. access.mu protects it.
type fault struct {
	cause        Cause
	sample       sample
	since        time.Time
	sampled      time.Time
	failedProbes int
	step         dial.Fault // of the last probe
	isMute       bool       // the server does not even say that an object is missing
	gaveUp       time.Time  // when the driver has last ended a call with backends.ErrUnavailable
}

// sample is a read that has raised a suspicion.
type sample struct {
	store   *Store
	at      backends.Locator
	ref     string // of the object; "": no image is known, so the object gets no fault of its own
	isUsers bool   // see Store.IsUsers
	off, n  int64
	began   time.Time
	node    string        // another node that has done this read, or ""
	took    time.Duration // on that node
}

func (r Resolved) sample(off, n int64) sample {
	return sample{store: r.Store, at: r.Locator, ref: r.Object.Ref, isUsers: r.isUsers, off: off, n: n}
}

// placeOf returns the server or folder of a location, and its URL up to the end of this place.
func placeOf(st *Store, at backends.Locator) (place, prefix string) {
	scheme, rest, _ := strings.Cut(at.Reveal(), "://")
	login := ""
	if st.Credentials { // a secret key can contain a slash
		login = rest[:strings.IndexByte(rest, '@')+1]
	}
	if place, _, _ = strings.Cut(rest[len(login):], "/"); path.IsAbs(rest) {
		place = path.Dir(rest)
	}
	if !strings.Contains(rest, "/") { // Ceph has locations with only a name
		return "", scheme + "://"
	}
	return place, scheme + "://" + login + place + "/"
}

// accessOf returns the access of a location. Locations with credentials of users have their own.
func (h *Health) accessOf(st *Store, at backends.Locator) *access {
	key := accessKey{store: st.ID, isForeign: st.isForeign(at)}
	if !st.Limited { // otherwise all its reads wait in one queue
		key.place, _ = placeOf(st, at)
	}
	if a, ok := h.accesses.Get(key); ok {
		return a
	}
	fresh := &access{suspects: map[backends.Locator]*fault{}}
	known, _, _ := h.accesses.PeekOrAdd(key, fresh)
	return cmp.Or(known, fresh)
}

type accessKey struct {
	store, place string
	isForeign    bool
}

// isAboutData reports whether each other node would get the same error.
func isAboutData(err error) bool {
	return errors.Is(err, chunk.ErrNotFound) || errors.Is(err, chunk.ErrChanged) || errors.Is(err, chunk.ErrRange) ||
		errors.Is(err, backends.ErrUnnamedPlace)
}

// isAnswer reports whether another node would only add load to the store.
func isAnswer(err error) bool { return isAboutData(err) || errors.Is(err, backends.ErrSlowDown) }

// faultOf is access.current for a location.
func (h *Health) faultOf(st *Store, at backends.Locator) fault { return h.accessOf(st, at).current(at) }

// current returns a copy of the fault that a read of an object would meet. Its cause is "" if there is none.
func (a *access) current(at backends.Locator) fault {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fault != nil && a.fault.sample.node != "" {
		return *a.fault
	}
	return *cmp.Or(a.suspects[at], a.fault, &fault{})
}

// isDetoured reports whether reads go through other nodes first. One fast read of another node does not prove that this node is slow.
func (h *Health) isDetoured(f fault) bool {
	isRunning := f.sample.node != "" && (h.isRunning == nil || h.isRunning(f.sample.node))
	return isRunning && (f.cause != Slow || f.failedProbes > 0)
}

// suspect starts the probes of an object and of its whole access.
func (h *Health) suspect(cause Cause, read sample) {
	if read.node == "" && read.isUsers {
		return
	}
	a := h.accessOf(read.store, read.at)
	a.mu.Lock()
	defer a.mu.Unlock()
	known := a.suspects[read.at]
	isNew := known == nil && read.ref != "" && len(a.suspects) < maxSuspects
	if cause != Slow && (isNew || known != nil) {
		a.suspects[read.at] = h.noteFault(known, cause, read, func(f *fault) { h.watchObject(a, f) })
	}
	// A client that repeats one failing read must not multiply the probes.
	if a.fault != nil || isNew || time.Since(a.cleared) >= probeInterval {
		a.fault = h.noteFault(a.fault, cause, read, func(f *fault) { h.watchAccess(a, f) })
	}
}

// noteFault returns a new fault if f is nil. A sample that another node has read replaces the former one.
func (h *Health) noteFault(f *fault, cause Cause, read sample, watch func(*fault)) *fault {
	switch now := time.Now(); {
	case f == nil:
		f = &fault{cause: cause, sample: read, sampled: now, since: cmp.Or(read.began, now)}
		if h.tasks.begin() {
			go func() {
				defer h.tasks.running.Done()
				watch(f)
			}()
		}
	case read.node != "":
		f.cause, f.sample, f.sampled = cause, read, now
	}
	return f
}

// noteData ends the faults that a successful read refutes, unless another node has stepped in.
func (a *access) noteData(at backends.Locator, from, to int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.lastGood = at; a.fault != nil && a.fault.sample.node == "" {
		a.fault = nil
	}
	if f := a.suspects[at]; f != nil && f.sample.node == "" && from <= f.sample.off && f.sample.off < to {
		delete(a.suspects, at)
	}
}
