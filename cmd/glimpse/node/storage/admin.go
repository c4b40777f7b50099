package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"glimpse/backends"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// Admin contains the database and the stores, for commands that work beside running nodes.
type Admin struct {
	Uploader *operations.Uploader
	Copier   *operations.Copier
	Deleter  *operations.Deleter
	Resolver *origin.Resolver
	Reader   *origin.Reader
	DB       *sqlstore.DB
	owner    *Stores
	parts    closers // a node closes its parts itself

	withKept *operations.Set // also copies and removes the locations of kept images; only a command has it
}

// Stores returns the configured image stores.
func (a *Admin) Stores() *origin.Stores { return a.owner.index }

// Reap runs the reaper once. Unlike a node, a command fails if data stays in a place that no store names.
func (a *Admin) Reap(ctx context.Context) (registry.Report, error) {
	reaper := &registry.Reaper{
		Uploads: a.DB.Registry, Deleter: a.Deleter, Access: a.Resolver.Reach(), Log: slog.New(slog.DiscardHandler),
	}
	report, err := a.owner.ReaperPass(reaper)(ctx)
	return report, cmp.Or(err, reaper.FindObstacle(backends.ErrUnnamedPlace))
}

// MissingStores returns the ids of the stores that images use and the configuration lacks.
func (a *Admin) MissingStores(ctx context.Context) ([]string, error) {
	if a.owner.Config.API.SingleStore { // locations contain no store ids
		return nil, nil
	}
	return diagnosis.FindMissingStores(ctx, a.owner.Config, a.DB.Inventory, a.DB.Nodes)
}

// RequestAudit lets the nodes audit all copies of an image soon, unless the configuration disables audits or the database is
// read-only.
func (a *Admin) RequestAudit(ctx context.Context, imageID string) (bool, error) {
	period := a.owner.Config.Audit.StorePeriod
	if period == 0 {
		return false, nil
	}
	err := a.DB.Audits.ScheduleAudits(ctx, period) // new locations are not in the list yet
	if err == nil {
		err = a.DB.Audits.RequestAudits(ctx, imageID, 0)
	}
	if registry.IsReadOnly(err) {
		return false, nil
	}
	return err == nil, err
}

// ExplainOtherNode returns the error for an image whose data in a store is in the folder of another node.
func (a *Admin) ExplainOtherNode(ctx context.Context, m image.Image, store string) error {
	holder, err := a.DB.Inventory.Holder(ctx, a.Stores().In(m, store)[0].ID)
	if err != nil {
		return err
	}
	return fmt.Errorf("store %s has the image %s on the node %s: run this command there", store, m.ID, DescribeNode(ctx, a.DB, holder))
}

// FindStore returns the store with this id.
func (a *Admin) FindStore(id string) (origin.Store, error) {
	if st := a.Stores().ByID(id); st != nil {
		return *st, nil
	}
	return origin.Store{}, fmt.Errorf("the configuration has no store %q", id)
}

// ForEachImage calls fn for every image with data, also hidden ones, in the order of their ids.
func (a *Admin) ForEachImage(ctx context.Context, fn func(image.Image) error) error {
	return a.DB.Images.ForEachImage(ctx, func(m image.Image) error {
		if len(m.Locations) == 0 {
			return nil
		}
		return fn(m)
	})
}

// AwaitConfirmation waits shortly for the heartbeat of a node, which shows that the database is no copy. Until then,
// the command deletes no data.
func (a *Admin) AwaitConfirmation(ctx context.Context) error {
	for try := 0; errors.Is(a.DB.Owners.CheckMember(ctx), registry.ErrUnconfirmed) && try < 5; try++ {
		if err := pause.For(ctx, time.Second); err != nil {
			return err
		}
	}
	return nil
}
