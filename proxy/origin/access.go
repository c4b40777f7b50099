package origin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/pause"
)

const (
	maxAccesses   = 1000
	probeInterval = 3 * time.Second
	probeBytes    = 64 << 10
	// probeTimeout applies while no other node has shown how fast the store can answer.
	probeTimeout = 15 * time.Second
	// After sampleLife, a newer read replaces the sample, whose object may be gone.
	sampleLife = time.Minute
	// reportAfter is the number of failed probes after which operators learn of a fault. Most single errors don't last.
	reportAfter = 2
)

// Cause says what is wrong with the reads of a store. It continues the sentence "reads of the store …".
type Cause string

// The values of Cause.
const (
	Fails  Cause = "fail"
	Silent Cause = "get no answer"
	Slow   Cause = "are much slower than on other nodes"
)

// Fault describes a store that this node can't read well.
type Fault struct {
	Store    string
	Cause    Cause
	Detoured bool // other nodes read the store for this one
}

// access is the way from this node to one server or folder of a store.
type access struct {
	meter

	mu    sync.Mutex
	fault *fault // nil: the access works
}

// fault is guarded by access.mu.
type fault struct {
	cause        Cause
	sample       sample
	sampled      time.Time
	failedProbes int
}

// sample is the read that probes repeat.
type sample struct {
	store  *Store
	at     backends.Locator
	off, n int64
	node   string        // another node that has done this read, or ""
	took   time.Duration // on that node
}

// accessOf returns the access of a location. Locations with credentials of users have their own.
func (s *Source) accessOf(st *Store, at backends.Locator) *access {
	_, rest, _ := strings.Cut(at.Reveal(), "://")
	key := accessKey{store: st.ID, isOperators: isOperators(st, at)}
	switch {
	case st.Limited: // all its reads wait in one queue
	case path.IsAbs(rest):
		key.place = path.Dir(rest)
	case st.Credentials: // a secret key can contain a slash
		key.place, _, _ = strings.Cut(rest[strings.IndexByte(rest, '@')+1:], "/")
	default:
		key.place, _, _ = strings.Cut(rest, "/")
	}
	if a, ok := s.accesses.Get(key); ok {
		return a
	}
	fresh := &access{}
	known, _, _ := s.accesses.PeekOrAdd(key, fresh)
	return cmp.Or(known, fresh)
}

type accessKey struct {
	store, place string
	isOperators  bool
}

// isOperators reports whether the operator is responsible for a location. A dead URL of a user is no fault of the service.
func isOperators(st *Store, at backends.Locator) bool {
	return st.Owns != nil && st.Owns(at) && (at.IsOwn() || !st.Credentials)
}

// isAboutData reports whether each other node would get the same error.
func isAboutData(err error) bool {
	return errors.Is(err, chunk.ErrNotFound) || errors.Is(err, chunk.ErrChanged) || errors.Is(err, chunk.ErrRange)
}

// current returns a copy of the fault. Its cause is "" if there is none.
func (a *access) current() fault {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fault == nil {
		return fault{}
	}
	return *a.fault
}

// isDetoured reports whether reads go through other nodes first. One fast read of another node does not prove that this node is slow.
func (s *Source) isDetoured(f fault) bool {
	isRunning := f.sample.node != "" && (s.cfg.IsRunning == nil || s.cfg.IsRunning(f.sample.node))
	return isRunning && (f.cause != Slow || f.failedProbes > 0)
}

// noteFault starts the probes of an access. A sample that another node has read replaces the former one.
func (s *Source) noteFault(a *access, cause Cause, read sample) {
	//mutate:false TestDeadURLOfUserIsNoFault
	if read.node == "" && !isOperators(read.store, read.at) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.fault == nil && s.tasks.begin():
		f := &fault{cause: cause, sample: read, sampled: time.Now()}
		a.fault = f
		go func() {
			defer s.tasks.running.Done()
			s.probeUntilHealthy(s.tasks.ctx, a, f)
		}()
	case a.fault != nil && read.node != "":
		a.fault.cause, a.fault.sample, a.fault.sampled = cause, read, time.Now()
	}
}

// noteData ends a fault for which no other node has stepped in.
func (a *access) noteData() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fault != nil && a.fault.sample.node == "" {
		a.fault = nil
	}
}

// probeUntilHealthy ends a fault without requests of clients.
func (s *Source) probeUntilHealthy(ctx context.Context, a *access, f *fault) {
	for pause.For(ctx, probeInterval) == nil {
		a.mu.Lock()
		before, lasts := *f, a.fault == f
		a.mu.Unlock()
		var err error
		// The server of a user gets probes only while clients read from it.
		if lasts && (isOperators(before.sample.store, before.sample.at) || time.Since(before.sampled) < 3*sampleLife) {
			err = before.probe(ctx)
		}
		a.mu.Lock()
		if f.failedProbes++; err == nil && a.fault == f {
			a.fault = nil
		}
		a.mu.Unlock()
		switch store := before.sample.store.ID; {
		case err == nil && before.failedProbes >= reportAfter:
			s.cfg.Log.Info("this node reads the store again", "store", store)
			return
		case err == nil:
			return
		case before.failedProbes+1 == reportAfter && ctx.Err() == nil:
			s.cfg.Log.Error("this node can't read a store", "store", store, "through_other_nodes", s.isDetoured(before), "error", err)
		}
	}
}

// probe returns nil if the store answers the read in time.
func (f fault) probe(ctx context.Context) error {
	read := f.sample
	n, limit := min(read.n, probeBytes), probeTimeout
	switch {
	case f.cause == Slow:
		n, limit = read.n, max(minSlowTime, slowFactor*read.took)
	case read.node != "":
		limit = max(patience, slowFactor*read.took)
	}
	ctx, cancel := context.WithTimeout(backends.WithPurpose(ctx, backends.PurposeAudit), limit)
	defer cancel()
	r, err := backends.WithoutRetries(read.store.Backend).Open(ctx, read.at, "", read.off, n)
	if err == nil {
		defer r.Close()
		_, err = copyPieces(io.Discard, r, n)
	}
	switch {
	case err == nil, isAboutData(err):
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%d bytes did not arrive within %s", n, limit.Round(time.Millisecond))
	}
	return err
}

// Faults returns the stores that this node can't read well, in the order of their ids. It does no I/O.
func (s *Source) Faults() (all []Fault) {
	for _, a := range s.accesses.Values() {
		if f := a.current(); f.failedProbes >= reportAfter {
			all = append(all, Fault{f.sample.store.ID, f.cause, s.isDetoured(f)})
		}
	}
	slices.SortFunc(all, func(a, b Fault) int { return cmp.Or(cmp.Compare(a.Store, b.Store), cmp.Compare(a.Cause, b.Cause)) })
	return slices.CompactFunc(all, func(a, b Fault) bool { return a.Store == b.Store })
}
