package origin

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/backends"
	"glimpse/registry"
)

// StoreProbe finds out whether this node can use its default store, also while no client needs the store.
type StoreProbe struct {
	health *Health
	store  *Store
	newest NewestLocations
	failed atomic.Int64 // Unix seconds of the last question, if that got no answer

	beside backends.Locator // an object of the store
	next   time.Time        // of the search for this object
}

// NewestLocations returns the last n locations before a time.
type NewestLocations func(ctx context.Context, before time.Time, n int) ([]registry.ImageLocation, error)

// NewStoreProbe returns nil unless this node uses a default store itself.
func (h *Health) NewStoreProbe(newest NewestLocations) *StoreProbe {
	if st := h.stores.ByID(h.stores.DefaultID()); st != nil && h.isNear(st) && st.Owns != nil && !st.PerTenant {
		return &StoreProbe{health: h, store: st, newest: newest}
	}
	return nil
}

// Fails does no I/O. A store that is slow, full or read-only does not fail.
func (p *StoreProbe) Fails() bool {
	return p.hasVerdict() || time.Since(time.Unix(p.failed.Load(), 0)) < sampleLife
}

func (p *StoreProbe) hasVerdict() bool {
	v := p.health.verdict(p.store)
	return v.HasNoFolder || v.Writes.Fails || v.ownReadsFail
}

// Run asks once for an object that does not exist. Only one goroutine may call Run.
func (p *StoreProbe) Run(ctx context.Context) {
	if time.Now().After(p.next) {
		p.findObject(ctx)
	}
	if p.beside == (backends.Locator{}) || p.hasVerdict() { // a verdict has its own probes
		p.failed.Store(0)
		return
	}
	ctx, cancel := context.WithTimeout(backends.AsProbe(ctx), probeTimeout)
	defer cancel()
	_, err := backends.WithoutRetries(p.store.Backend).Stat(ctx, absentNeighbour(p.beside))
	switch {
	case err == nil, isAnswer(err), errors.Is(err, backends.ErrVacant):
	case ctx.Err() != nil, errors.Is(err, backends.ErrUnavailable):
		p.failed.Store(time.Now().Unix())
		return
	default: // Keystone can lock an account after some refused logins
		p.beside, p.next = backends.Locator{}, time.Now().Add(time.Hour)
	}
	p.failed.Store(0)
}

func (p *StoreProbe) findObject(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, storedTimeout)
	defer cancel()
	all, _ := p.newest(ctx, time.Now(), storedCount) // the last object stays
	p.next = time.Now().Add(storedLife)
	for _, l := range slices.Backward(all) {
		at := backends.NewLocator(l.URL.Reveal())
		if p.store.Owns(at) && (p.store.Former == nil || !p.store.Former(at)) {
			p.beside, p.next = at, time.Now().Add(time.Hour)
		}
	}
}
