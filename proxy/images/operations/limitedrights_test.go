package operations

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/registry"
)

// unlistedStore may not list its unfinished uploads, like an S3 account with the rights of Glance.
type unlistedStore struct{ backends.Store }

func (unlistedStore) Abort(context.Context, backends.Locator) error { return errors.ErrUnsupported }

func (unlistedStore) Pending(context.Context, func(backends.Locator, time.Time) error) error {
	return errors.ErrUnsupported
}

func TestCleanupNeedsNoListOfUploads(t *testing.T) {
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = unlistedStore{c.Stores[0].Backend} })
	m, err := b.upload(b.queued(nil), strings.NewReader("x"), -1)
	testkit.Must(t, err)
	testkit.Must(t, b.Deleter.Delete(t.Context(), m))
	if _, err := b.store.Stat(t.Context(), backends.NewLocator(m.Locations[0].URL.Reveal())); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("the data still exists: %v", err)
	}
	if complete, err := b.Deleter.AbortLocator(t.Context(), "main", m.Locations[0].URL); complete || err != nil {
		t.Errorf("the end of an abandoned upload: %v, %v", complete, err)
	}
	reaper := registry.Reaper{Uploads: b.reg, Deleter: b.Deleter, Log: slog.New(slog.DiscardHandler)}
	if r, err := reaper.RunOnce(t.Context()); err != nil || r.Kept != 0 {
		t.Errorf("reaper: %+v, %v", r, err)
	}
	if _, err := b.Deleter.Sweep(t.Context(), 0); err != nil {
		t.Errorf("sweeper: %v", err)
	}
}
