package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"

	"glimpse/backends"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/cmd/glimpse/doctor"
	"glimpse/cmd/glimpse/internal/datadir"
	"glimpse/cmd/glimpse/internal/opsapi"
	"glimpse/proxy/consistency"
	"glimpse/proxy/hashing"
	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"

	"github.com/prometheus/client_golang/prometheus"
)

// StoreAdmin contains the database and the stores, for commands that work beside running nodes.
type StoreAdmin struct {
	*operations.Service
	Origin *origin.Source
	DB     *sqlstore.DB
	node   *Node
}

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

// OpenStores opens the database and the stores. The database must have Glimpse's tables.
func OpenStores(ctx context.Context, c config.Config, use Use, log *slog.Logger) (_ *StoreAdmin, err error) {
	if err := requireDatabase(c); err != nil {
		return nil, err
	}
	n := &Node{config: c, log: log, metrics: newMetrics(prometheus.NewRegistry())}
	defer func() {
		if err != nil {
			err = errors.Join(err, n.close(ctx))
		}
	}()
	if n.db, err = openDB(ctx, c, log, nil, EventTargets(c)...); err != nil {
		return nil, err
	}
	n.onClose(func(context.Context) error { return n.db.Close() })
	if err := use.Prepare(ctx, n.db); err != nil {
		return nil, err
	}
	if n.id, err = datadir.EnsureID(c.DataDir); err != nil { // the folders of unshared file stores belong to this node
		return nil, err
	}
	if n.settings, err = loadClusterSettings(ctx, n.db); err != nil {
		if image.KindOf(err) != image.Unavailable { // an outage names its own cause
			err = fmt.Errorf("%w (run glimpse db sync to create Glimpse's tables)", err)
		}
		return nil, err
	}
	if err := n.db.Visit(ctx, n.id, use == Writing); err != nil {
		return nil, err
	}
	stores, err := n.openStores(ctx)
	if err != nil {
		return nil, err
	}
	n.openFarStores(stores)
	a, err := n.newStoreAdmin(stores)
	if err != nil {
		return nil, err
	}
	n.far.setOperations(a.Service, a.Origin)
	return a, n.openDirectory(ctx, a.Stores())
}

func (n *Node) newStoreAdmin(stores []origin.Store) (*StoreAdmin, error) {
	c := n.config
	if !slices.ContainsFunc(stores, func(st origin.Store) bool { return st.ID == c.DefaultStore }) {
		c.DefaultStore = "" // this store could not be opened
	}
	imageStores, err := origin.NewStores(stores, c.DefaultStore, false)
	if err != nil {
		return nil, err
	}
	source := origin.New(origin.Config{
		Registry: n.db, Images: n.db, Stores: imageStores, Near: zoneFilter(c), Clustered: c.IsClustered(), NodeID: n.id,
		Secret: n.settings.secret, Share: c.Cache.Share, Geometry: n.settings.geometry,
	})
	n.onClose(source.Close)
	svc, err := operations.New(operations.Config{
		Registry: n.db, Origin: source, Stores: imageStores, NodeID: n.id, HashLimit: hashing.NewLimit(runtime.GOMAXPROCS(0)), Geometry: n.settings.geometry,
		Limits: c.API.ImageLimits(), HashAlgo: c.API.HashingAlgorithm, RequireFormatMatch: c.API.RequireImageFormatMatch, IgnoredGPTChecks: c.API.GPTSafetyChecksNonfatal,
	})
	if err != nil {
		return nil, err
	}
	return &StoreAdmin{svc, source, n.db, n}, nil
}

// Close closes the stores and the database.
func (a *StoreAdmin) Close(ctx context.Context) error { return a.node.close(ctx) }

// CleanUploads removes the data of failed uploads. The error names the last upload that could not be cleaned.
func CleanUploads(ctx context.Context, c config.Config) error {
	a, err := OpenStores(ctx, c, Writing, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	_, err = a.Reap(ctx)
	return errors.Join(err, a.Close(ctx))
}

// Reap runs the reaper once.
func (a *StoreAdmin) Reap(ctx context.Context) (registry.Report, error) {
	return a.node.far.reap(&registry.Reaper{Uploads: a.DB, Deleter: a, Access: a.Origin.Reach(), Log: slog.New(slog.DiscardHandler)})(ctx)
}

// CheckConsistency compares the database with the stores and the caches; see package consistency.
func (a *StoreAdmin) CheckConsistency(ctx context.Context, deleteUnused bool, found func(consistency.Problem)) (consistency.Result, error) {
	restored, err := a.DB.IsRestored(ctx)
	if err != nil {
		return consistency.Result{}, err
	}
	c := consistency.Checker{
		Registry: a.DB, Stores: a.Stores(), NodeID: a.Origin.Reach().Node, IsElsewhere: a.Origin.IsOnOtherNode, DeleteUnused: deleteUnused, Found: found,
		CountUnusedCached: opsapi.AllCaches{Config: a.node.config, DB: a.DB}.CountUnused, Restored: restored, CheckName: a.findNameProblem, IsFar: a.Origin.IsFar,
		Clustered: a.node.config.IsClustered(),
	}
	result, err := c.Run(ctx)
	return result, errors.Join(err, a.reportOnlyCopies(ctx, found))
}

func (a *StoreAdmin) findNameProblem(ctx context.Context, imageID, store string) (consistency.NameProblem, error) {
	r, err := a.FindNameWarning(ctx, imageID, store)
	return consistency.NameProblem{What: r.Problem, Action: r.Action, IsUnknown: r.IsUnknown}, err
}

// MissingStores returns the ids of the stores that images use and the configuration lacks.
func (a *StoreAdmin) MissingStores(ctx context.Context) ([]string, error) {
	if a.node.config.API.SingleStore { // locations contain no store ids
		return nil, nil
	}
	return diagnosis.FindMissingStores(ctx, a.node.config, a.DB)
}

// RequestAudit lets the nodes audit all copies of an image soon, unless the configuration disables audits or the database is
// read-only.
func (a *StoreAdmin) RequestAudit(ctx context.Context, imageID string) (bool, error) {
	period := a.node.config.Audit.StorePeriod
	if period == 0 {
		return false, nil
	}
	err := a.DB.ScheduleAudits(ctx, period) // new locations are not in the list yet
	if err == nil {
		err = a.DB.RequestAudits(ctx, imageID, 0)
	}
	if registry.IsReadOnly(err) {
		return false, nil
	}
	return err == nil, err
}

// ExplainOtherNode returns the error for an image whose data in a store is in the folder of another node.
func (a *StoreAdmin) ExplainOtherNode(ctx context.Context, m image.Image, store string) error {
	holder, err := a.DB.Holder(ctx, a.Stores().In(m, store)[0].ID)
	if err != nil {
		return err
	}
	return fmt.Errorf("store %s has the image %s on the node %s: run this command there", store, m.ID, describeNode(ctx, a.DB, holder))
}

// FindStore returns the store with this id.
func (a *StoreAdmin) FindStore(id string) (origin.Store, error) {
	if st := a.Stores().ByID(id); st != nil {
		return *st, nil
	}
	return origin.Store{}, fmt.Errorf("the configuration has no store %q", id)
}

// ForEachImage calls fn for every image with data, also hidden ones, in the order of their ids.
func (a *StoreAdmin) ForEachImage(ctx context.Context, fn func(image.Image) error) error {
	return a.DB.ForEachImage(ctx, func(m image.Image) error {
		if len(m.Locations) == 0 {
			return nil
		}
		return fn(m)
	})
}

// CheckStore tests a store; see doctor.CheckStore.
func (a *StoreAdmin) CheckStore(ctx context.Context, st origin.Store) (doctor.StoreReport, error) {
	return doctor.CheckStore(ctx, st, a.findImageIn)
}

// errFound ends a search.
var errFound = errors.New("found")

// findImageIn is a doctor.FindImage.
func (a *StoreAdmin) findImageIn(ctx context.Context, store string) (at backends.Locator, found bool, err error) {
	err = a.ForEachImage(ctx, func(m image.Image) error {
		places := a.Stores().In(m, store)
		if len(places) == 0 || m.Size == nil || *m.Size == 0 {
			return nil
		}
		if elsewhere, err := a.Origin.IsOnOtherNode(ctx, places[0]); err != nil || elsewhere {
			return err
		}
		at = origin.Locator(m.ID, places[0])
		return errFound
	})
	if errors.Is(err, errFound) {
		return at, true, nil
	}
	return at, false, err
}
