package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
)

const (
	// probeInterval lies between the starts of two probes. A shorter fault is never confirmed.
	probeInterval = 3 * time.Second
	// Until the firstProbe, a retry ends most suspicions, and reads of healthy objects may take a detour.
	firstProbe   = time.Second
	probeTimeout = 20 * time.Second
	probeBytes   = 64 << 10
	// A server or folder is sick if none of maxWitnesses other objects can be read.
	maxWitnesses    = 4
	witnessInterval = 250 * time.Millisecond
	// The witnesses come from the newest locations in the registry.
	storedCount, storedLife, storedTimeout = 200, 15 * time.Second, 2 * time.Second
)

// watchAccess reads other objects than the one that has failed, until one of them arrives.
func (h *Health) watchAccess(a *access, f *fault) {
	a.mu.Lock()
	wait := probeInterval
	if f.cause == Fails || f.cause == Silent {
		wait = firstProbe
	}
	a.mu.Unlock()
	h.watch(a, f, wait, scope{
		lasts: func() bool { return a.fault == f },
		end:   func() { a.fault, a.cleared = nil, time.Now() },
		probe: func(ctx context.Context, now fault) error {
			if now.cause == Slow {
				return now.sample.read(ctx, max(minSlowTime, slowFactor*now.sample.took))
			}
			return h.probeOthers(ctx, a, f, now)
		},
		log: func(now fault, err error) {
			if err == nil {
				h.log.Info("this node reads the store again", "store", now.sample.store.ID)
				return
			}
			h.log.Error("this node can't read a store",
				"store", now.sample.store.ID, "through_other_nodes", h.isDetoured(now), "error", err)
		},
	})
}

// errUndecided is the result of a probe that says nothing.
var errUndecided = errors.New("the whole store fails")

// watchObject repeats the read that has failed, until it succeeds or its location is gone.
func (h *Health) watchObject(a *access, f *fault) {
	h.watch(a, f, probeInterval, scope{
		lasts: func() bool { return a.suspects[f.sample.at] == f },
		end:   func() { delete(a.suspects, f.sample.at) },
		probe: func(ctx context.Context, now fault) error {
			read := now.sample
			if whole := a.current(backends.Locator{}); whole.failedProbes > 0 && whole.cause != Slow {
				return errUndecided
			}
			read.n = min(read.n, pieceSize)
			err := read.read(ctx, h.probeLimit(now))
			if err == nil || isAboutData(err) || h.isGone(ctx, read.ref) {
				return nil
			}
			h.suspect(causeOf(err), sample{store: read.store, at: read.at, isUsers: read.isUsers}) // a fault can grow
			return err
		},
		log: func(now fault, err error) {
			if id, _, _ := parseRef(now.sample.ref); err != nil {
				h.log.Warn("this node can't read an image", "image", id, "store", now.sample.store.ID, "error", err)
			}
		},
	})
}

func (h *Health) isGone(ctx context.Context, ref string) bool {
	ctx, cancel := context.WithTimeout(ctx, storedTimeout)
	defer cancel()
	_, _, err := findLocation(ctx, h.images, chunk.Object{Ref: ref})
	return errors.Is(err, chunk.ErrNotFound) || image.KindOf(err) == image.NotFound
}

// scope is the object or the access of a fault. lasts and end run under access.mu.
type scope struct {
	lasts func() bool
	end   func()
	probe func(context.Context, fault) error
	log   func(fault, error) // at the confirmation, and with nil at the end of a confirmed fault
}

// watch confirms and ends a fault without requests of clients.
func (h *Health) watch(a *access, f *fault, wait time.Duration, sc scope) {
	for ctx, isLogged := h.tasks.ctx, false; pause.For(ctx, wait) == nil; {
		began := time.Now()
		a.mu.Lock()
		now, lasts := *f, sc.lasts()
		a.mu.Unlock()
		var err error
		// The servers of users and of other zones get probes only while clients read from them.
		if lasts && (!now.sample.isUsers && h.isNear(now.sample.store) || time.Since(now.sampled) < 3*sampleLife) {
			err = sc.probe(ctx, now)
		}
		a.mu.Lock()
		switch {
		case !sc.lasts():
			err = nil
		case err == nil, isAboutData(err):
			err = nil
			sc.end()
		case !errors.Is(err, errUndecided):
			f.step = dial.Explain(err)
			if f.failedProbes++; f.cause == Throttled || causeOf(err) == Throttled {
				f.cause = causeOf(err)
			}
		}
		now = *f
		a.mu.Unlock()
		if ctx.Err() == nil && (isLogged && err == nil || !isLogged && err != nil && now.isConfirmed()) {
			isLogged = true
			sc.log(now, err)
		}
		if err == nil {
			return
		}
		if wait = probeInterval - time.Since(began); now.cause == Throttled {
			wait = max(wait, min(backends.RetryDelay(err), sampleLife))
		}
	}
}

// probeLimit grows, so that a verdict comes soon, and a store that answers within its timeout is healthy in the end.
func (h *Health) probeLimit(f fault) time.Duration {
	switch {
	case h.isDetoured(f), f.failedProbes == 0:
		return max(patience, slowFactor*f.sample.took)
	case f.failedProbes == 1:
		return probeTimeout
	}
	return min(max(f.sample.store.timeout()+patience, probeTimeout), sampleLife)
}

// probeOthers returns nil if the server or folder delivers another object than that of the fault.
func (h *Health) probeOthers(ctx context.Context, a *access, f *fault, now fault) error {
	failed, limit := now.sample, h.probeLimit(now)
	witnesses := h.findWitnesses(ctx, a, failed)
	isOwn := !failed.store.isForeign(failed.at)
	switch {
	case len(witnesses) > 0:
	case isOwn:
		witnesses = append(witnesses, absentNeighbour(failed.at))
	default:
		return nil
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	if isOwn && !failed.store.Traits.Folder && now.failedProbes > 0 && now.cause != Throttled {
		asking.Go(func() { checkMute(ctx, a, f, failed, limit) })
	}
	var reads []func(context.Context) (backends.Locator, error)
	for _, at := range witnesses {
		reads = append(reads, func(ctx context.Context) (backends.Locator, error) {
			return at, sample{store: failed.store, at: at, n: probeBytes}.read(ctx, limit)
		})
	}
	good, err := pause.FirstAnswer(ctx, witnessInterval, reads, isAnswer)
	if err != nil && !isAnswer(err) {
		asking.Wait()
	}
	cancel()
	a.mu.Lock()
	defer a.mu.Unlock()
	if err == nil {
		a.lastGood = good
	} else if isAboutData(err) {
		a.lastGood = backends.Locator{}
	}
	return err
}

// checkMute asks for an object that does not exist. No broken object can make this question fail.
func checkMute(ctx context.Context, a *access, f *fault, failed sample, limit time.Duration) {
	limited, cancel := context.WithTimeout(backends.AsProbe(ctx), limit)
	defer cancel()
	_, err := backends.WithoutRetries(failed.store.Backend).Stat(limited, absentNeighbour(failed.at))
	isMute := ctx.Err() == nil && !isAnswer(err) && (limited.Err() != nil || errors.Is(err, backends.ErrUnavailable))
	if isMute {
		failed.store.Writes.Note(backends.ErrUnavailable, 1) // uploads have their own verdict
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	f.isMute = isMute
}

// absentNeighbour returns a location beside at with a new name. No cache knows the answer for it.
func absentNeighbour(at backends.Locator) backends.Locator {
	url, name := at.Reveal(), image.ParseObject(secret.Text(at.Reveal())).Key
	key, _ := backends.NewTestKey()
	if before, after, ok := strings.CutLast(url, name); ok {
		return backends.NewLocator(before + key + after).AsOwn()
	}
	return backends.NewLocator(url[:strings.LastIndexByte(url, '/')+1] + key).AsOwn()
}

// findWitnesses returns other objects of an access, those first that are most likely healthy.
func (h *Health) findWitnesses(ctx context.Context, a *access, failed sample) (witnesses []backends.Locator) {
	a.mu.Lock()
	stored, storedAt := slices.Clone(a.stored), a.storedAt
	a.mu.Unlock()
	if time.Since(storedAt) > storedLife {
		stored, storedAt = h.findStored(ctx, failed), time.Now()
	}
	rand.Shuffle(len(stored), func(i, j int) { stored[i], stored[j] = stored[j], stored[i] })
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stored, a.storedAt = stored, storedAt
	suspects := slices.Collect(maps.Keys(a.suspects))
	has := func(list []backends.Locator, at backends.Locator) bool {
		return slices.ContainsFunc(list, func(o backends.Locator) bool { return o.Reveal() == at.Reveal() })
	}
	others := append([]backends.Locator{a.lastGood}, stored...)
	others = slices.DeleteFunc(others, func(at backends.Locator) bool { return has(suspects, at) })
	for _, at := range append(others, suspects...) {
		if len(witnesses) < maxWitnesses && !has(append([]backends.Locator{{}, failed.at}, witnesses...), at) {
			witnesses = append(witnesses, at)
		}
	}
	return witnesses
}

// findStored returns objects in the place of a failed one that the node reads without the credentials of a user.
func (h *Health) findStored(ctx context.Context, failed sample) (all []backends.Locator) {
	if h.locations == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storedTimeout)
	defer cancel()
	st, holder := failed.store, ""
	if st.Unshared && h.isClustered {
		holder = h.nodeID
	}
	_, prefix := placeOf(st, failed.at)
	urls, _ := h.locations.LocationURLs(ctx, []string{prefix}, holder, storedCount) // probes need no registry
	for _, url := range urls {
		if at := backends.NewLocator(url.Reveal()); st.Traits.Anonymous || st.Owns != nil && st.Owns(at) {
			all = append(all, at.AsOwn())
		}
	}
	return all
}

// read returns nil if the store sends the range in time, or the part of it that the object has.
func (read sample) read(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(backends.AsProbe(ctx), limit)
	defer cancel()
	r, err := backends.WithoutRetries(read.store.Backend).Open(ctx, read.at, "", read.off, read.n)
	if err == nil {
		defer r.Close()
		_, err = copyPieces(io.Discard, r, read.n)
	}
	switch {
	case err == nil, isShort(err):
		return nil
	case ctx.Err() != nil:
		return fmt.Errorf("%d bytes did not arrive within %s", read.n, limit.Round(time.Millisecond))
	}
	return err
}

// isShort reports whether an object has ended before the range.
func isShort(err error) bool {
	return (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)) && !IsOutage(err)
}
