package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// Use says whether a command only reads the database, or also writes.
type Use int

const (
	// Reading commands delete no images' data, and leave the schema of an earlier version as it is.
	Reading Use = iota
	// Writing commands upgrade the schema, as the start of a node does.
	Writing
)

// Prepare makes a database with the schema of an earlier version usable.
func (u Use) Prepare(ctx context.Context, db *sqlstore.DB) error {
	if u == Reading {
		return db.ReadEarlierSchema(ctx)
	}
	return db.UpgradeEarlierSchema(ctx)
}

// closeTimeout limits the time in which a command closes all its parts.
const closeTimeout = time.Minute

// closers are the open parts of a command.
type closers []func(context.Context) error

func (c *closers) add(fn func(context.Context) error) { *c = append(*c, fn) }

func (c *closers) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	var errs []error
	for _, fn := range slices.Backward(*c) {
		errs = append(errs, fn(ctx))
	}
	*c = nil
	return errors.Join(errs...)
}

// newCommand returns a process without metrics, gossip and work in the background.
func newCommand(c config.Config, log *slog.Logger, parts *closers) Process {
	return Process{
		Config: c, Log: log, Settings: ClusterSettings{Geometry: chunk.DefaultGeometry}, OnClose: parts.add, isCommand: true,
		Background: func(func(context.Context)) {},
		Observe:    func(_ string, store backends.Store) backends.Store { return store },
	}
}

// OpenAdmin opens the database and the stores. The database must have Glimpse's tables.
func OpenAdmin(ctx context.Context, c config.Config, use Use, log *slog.Logger) (*Admin, error) {
	return openAdmin(ctx, c, use, log, log)
}

func openAdmin(ctx context.Context, c config.Config, use Use, log, leftData *slog.Logger) (_ *Admin, err error) {
	if err := RequireDatabase(c); err != nil {
		return nil, err
	}
	var parts closers
	p := newCommand(c, log, &parts)
	defer func() {
		if err != nil {
			err = errors.Join(err, parts.close(ctx))
		}
	}()
	if p.DB, err = OpenDB(ctx, c, log, nil, EventTargets(c)...); err != nil {
		return nil, err
	}
	p.OnClose(func(context.Context) error { return p.DB.Close() })
	if err := use.Prepare(ctx, p.DB); err != nil {
		return nil, err
	}
	if p.NodeID, err = datadir.EnsureID(c.DataDir); err != nil { // the folders of unshared file stores belong to this node
		return nil, err
	}
	if p.Settings, err = LoadClusterSettings(ctx, p.DB.Settings); err != nil {
		switch {
		case image.KindOf(err) == image.Unavailable: // an outage names its own cause
		case LacksRecords(ctx, c, p.DB):
			err = ErrRecordsGone
		default:
			err = fmt.Errorf("%w (run glimpse db sync to create Glimpse's tables)", err)
		}
		return nil, err
	}
	if err := p.DB.Owners.Visit(ctx, p.NodeID, use == Writing); err != nil {
		return nil, err
	}
	s, err := Open(ctx, p)
	if err != nil {
		return nil, err
	}
	a, err := s.openForCommand(leftData)
	if err != nil {
		return nil, err
	}
	a.parts = parts
	return a, nil
}

// Close closes the stores and the database that OpenAdmin has opened.
func (a *Admin) Close(ctx context.Context) error { return a.parts.close(ctx) }

// CleanUploads removes the data of failed uploads. The error names the last upload that could not be cleaned.
// leftData receives only the messages about data that stays in its store for good.
func CleanUploads(ctx context.Context, c config.Config, leftData *slog.Logger) error {
	a, err := openAdmin(ctx, c, Writing, slog.New(slog.DiscardHandler), leftData)
	if err != nil {
		return err
	}
	_, err = a.Reap(ctx)
	return errors.Join(err, a.Close(ctx))
}
