package open

import (
	"context"

	"glimpse/backends"
	"glimpse/backends/web"
)

// Web contains the keys of the type http.
type Web struct {
	web.Config
}

// Resolve returns nil.
func (w *Web) Resolve(Dirs) error { return nil }

// Open opens the store.
func (w *Web) Open(_ context.Context, _ string, c CommonConfig) (backends.Store, error) {
	k := w.Config
	k.Timeout, k.Breaking = c.Timeout, backends.BreakerConfig{OnUnavailable: c.OnUnavailable}
	return web.Open(k)
}

// Properties returns nil: Glance shows no properties of an HTTP store.
func (w *Web) Properties() map[string]any { return nil }

// Place returns no place: each location names its own server.
func (w *Web) Place() Place {
	return Place{}
}

// OwnsAt returns nil: no location belongs to one store.
func (*Web) OwnsAt(Place) func(backends.Locator) bool {
	return nil
}
