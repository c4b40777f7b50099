package origin

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/dial"
	"glimpse/registry/image"
)

// A failure counts against the narrowest thing that explains it. The server of a user counts against this user
// (Store.IsUsers). An object counts against its image while probes read other objects (probe.go). Reads and writes
// have separate probes. Deletions and questions about space never make a store sick.
//
// The status, the metrics and the refusal of calls all follow the Verdict of a store.

// Cause says what is wrong with the reads of a store. It continues the sentence "reads of the store …".
type Cause string

// The values of Cause.
const (
	Fails     Cause = "fail"
	Silent    Cause = "get no answer"
	Slow      Cause = "are much slower than on other nodes"
	Throttled Cause = "are told to slow down for longer than its timeout"
)

func causeOf(err error) Cause {
	if errors.Is(err, backends.ErrSlowDown) {
		return Throttled
	}
	return Fails
}

// Verdict is the result of this node's probes of a store.
type Verdict struct {
	Store       string
	Unusable    int    // number of servers and folders that this node can't read
	HasNoFolder bool   // the check of a folder fails
	FolderFault string // why; "": only the log can tell
	IsDown      bool   // a server answers no request, so calls fail at once
	Reads       Cause  // "": reads work
	Detoured    bool   // other nodes read the store for this one
	Writes      backends.WriteHealth
	Unreadable  []string              // ids of the images that this node can't read, although it reads others
	Fault       dial.Fault            // why reads fail
	ImageFaults map[string]dial.Fault // by the ids in Unreadable, if the step is known

	ownReadsFail bool // with the credentials of the store
}

// folders is a store that checks its folders.
type folders interface {
	CountUnusable() int
	DescribeFault() string
}

// isConfirmed reports whether operators learn of a fault. Most single errors don't last.
func (f fault) isConfirmed() bool {
	return f.failedProbes >= 2 && (f.cause != Throttled || time.Since(f.since) >= f.sample.store.timeout())
}

// isDown needs an error of the driver too, because probes wait for less time than a slow store may take.
func (f fault) isDown() bool { return f.isConfirmed() && f.isMute && time.Since(f.gaveUp) < sampleLife }

// Verdicts returns the verdicts of the configured stores in their order. It does no I/O.
func (h *Health) Verdicts() (all []Verdict) {
	for i := range h.stores.list {
		all = append(all, h.verdict(&h.stores.list[i]))
	}
	return all
}

func (h *Health) verdict(st *Store) Verdict {
	v := Verdict{Store: st.ID, Writes: st.Writes.Health()}
	for _, key := range h.accesses.Keys() {
		a, ok := h.accesses.Peek(key)
		if !ok || key.store != st.ID {
			continue
		}
		f := a.current(backends.Locator{})
		if f.isConfirmed() && (v.Reads == "" || f.cause < v.Reads) { // the text must not depend on the last read
			v.Reads, v.Detoured, v.Fault = f.cause, h.isDetoured(f), f.step
		}
		if f.isConfirmed() && f.cause != Slow {
			v.Unusable, v.IsDown = v.Unusable+1, v.IsDown || f.isDown()
			v.ownReadsFail = v.ownReadsFail || !key.isForeign && f.cause != Throttled
		} else {
			a.addUnreadableImages(&v)
		}
	}
	if f, ok := backends.As[folders](st.Backend); ok && f.CountUnusable() > 0 {
		v.Unusable, v.HasNoFolder, v.FolderFault = max(v.Unusable, f.CountUnusable()), true, f.DescribeFault()
	}
	slices.Sort(v.Unreadable)
	v.Unreadable = slices.Compact(v.Unreadable)
	return v
}

func (a *access) addUnreadableImages(v *Verdict) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, f := range a.suspects {
		if id, _, _ := parseRef(f.sample.ref); f.isConfirmed() && !f.sample.isUsers {
			if v.Unreadable = append(v.Unreadable, id); f.step.Cause == "" {
				continue
			}
			if v.ImageFaults == nil {
				v.ImageFaults = map[string]dial.Fault{}
			}
			v.ImageFaults[id] = f.step
		}
	}
}

// Judge connects a store with the Health that is built on it later. It implements backends.Judge.
type Judge struct {
	Store  string
	Health func() *Health // may return nil
}

// NoteFailure raises a suspicion.
func (j Judge) NoteFailure(at backends.Locator) {
	h := j.Health()
	if h == nil {
		return
	}
	st := h.stores.ByID(j.Store)
	h.suspect(Fails, sample{store: st, at: at})
	a := h.accessOf(st, at)
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.fault != nil {
		a.fault.gaveUp = time.Now()
	}
}

// IsDown reports whether the server of an object answers no request.
func (j Judge) IsDown(at backends.Locator) bool {
	h := j.Health()
	return h != nil && h.accessOf(h.stores.ByID(j.Store), at).current(backends.Locator{}).isDown()
}

// IsDownForUploads also needs the test object to fail, because old objects can be on another server than new ones.
func (j Judge) IsDownForUploads() bool {
	h := j.Health()
	if h == nil {
		return false
	}
	v := h.verdict(h.stores.ByID(j.Store))
	return v.IsDown && v.Writes.Fails
}

func (st *Store) timeout() time.Duration { return cmp.Or(st.Timeout, backends.DefaultTimeout) }

// isForeign reports whether the store reads a location without its own credentials.
func (st *Store) isForeign(at backends.Locator) bool {
	return st.Traits.Anonymous || st.Credentials && !at.IsOwn()
}

// IsUsers reports whether a project answers for a location, so that its failure is no fault of the service.
// The operator answers for public images, and for those without an owner. st may be nil.
func (st *Store) IsUsers(m image.Image, l image.Location) bool {
	return st != nil && st.isForeign(Locator(m.ID, l)) && m.OwnerID() != "" && m.Visibility != image.Public
}

// IsUsers reports whether a project answers for all locations of an image.
func (s *Stores) IsUsers(m image.Image) bool {
	isOperators := func(l image.Location) bool { return !s.Of(l).IsUsers(m, l) }
	return len(m.Locations) > 0 && !slices.ContainsFunc(m.Locations, isOperators)
}
