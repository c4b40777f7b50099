package node

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/consistency"
	"glimpse/proxy/farstore"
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

// Use is what a command does with the database.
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
	if n.id, err = EnsureID(c.DataDir); err != nil { // the folders of unshared file stores belong to this node
		return nil, err
	}
	if n.settings, err = loadClusterSettings(ctx, n.db); err != nil {
		return nil, fmt.Errorf("%w (run glimpse db sync to create Glimpse's tables)", err)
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

// CleanUploads removes the data of failed uploads. An error names the last one whose data stays.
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
		CountUnusedCached: AllCaches{a.node.config, a.DB}.countUnused, Restored: restored, CheckName: a.findNameProblem, IsFar: a.Origin.IsFar,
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
	return findMissingStores(ctx, a.node.config, a.DB)
}

// RequestAudit lets the nodes audit all copies of an image soon, unless the configuration disables audits.
func (a *StoreAdmin) RequestAudit(ctx context.Context, imageID string) (bool, error) {
	period := a.node.config.Audit.StorePeriod
	if period == 0 {
		return false, nil
	}
	if err := a.DB.ScheduleAudits(ctx, period); err != nil { // new locations are not in the list yet
		return false, err
	}
	return true, a.DB.RequestAudits(ctx, imageID, 0)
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

// probeSize is the size of the test object: more than a chunk, and no multiple of the block size.
const probeSize = 5<<20 + 3

// readSize is the number of bytes that the check reads back.
const readSize = 1 << 20

// checkTime limits the check of a store.
const checkTime = 2 * time.Minute

// IsWritable reports whether CheckStore can write an object to the store, and delete it again.
func IsWritable(st origin.Store) bool {
	return !st.ReadOnly && !st.Backend.Caps().ReadOnly && !backends.KeepsData(st.Backend)
}

// CheckStore counts unfinished uploads. Then it writes, reads and deletes an object, or reads an image if it can't write.
func (w *StoreAdmin) CheckStore(ctx context.Context, st origin.Store) (r StoreReport, err error) {
	ctx, cancel := context.WithTimeout(ctx, checkTime)
	defer cancel()
	if far, ok := backends.As[*farstore.Store](st.Backend); ok {
		r, err = far.Check(ctx)
		r.Unfinished = cmp.Or(r.Unfinished, "unknown")
		return r, err
	}
	r.Unfinished = "unknown"
	if st.Backend.Caps().Pending {
		if err := checkUnfinished(ctx, st, &r); err != nil {
			return r, err
		}
	}
	if IsWritable(st) {
		err = roundTrip(ctx, st.Backend)
	} else {
		err = w.readAnyImage(ctx, st)
	}
	if err == nil {
		checkList(ctx, st.Backend, &r)
	}
	return r, err
}

// errFound ends a search.
var errFound = errors.New("found")

// searchError is an error of the database, and says nothing about the store.
type searchError struct{ error }

func (e searchError) Unwrap() error { return e.error }

func (w *StoreAdmin) readAnyImage(ctx context.Context, st origin.Store) error {
	var at backends.Locator
	err := w.ForEachImage(ctx, func(m image.Image) error {
		places := w.Stores().In(m, st.ID)
		if len(places) == 0 || m.Size == nil || *m.Size == 0 {
			return nil
		}
		if elsewhere, err := w.Origin.IsOnOtherNode(ctx, places[0]); err != nil || elsewhere {
			return err
		}
		at = origin.Locator(m.ID, places[0])
		return errFound
	})
	if err == nil {
		return nil
	}
	if !errors.Is(err, errFound) {
		return searchError{err}
	}
	_, _, err = readPart(ctx, st.Backend, at, 0)
	return err
}

// readPart reads up to readSize bytes of an object. It also returns the size of the object, or -1 if that is unknown.
func readPart(ctx context.Context, s backends.Store, at backends.Locator, off int64) (data []byte, size int64, err error) {
	info, err := s.Stat(ctx, at)
	if err != nil {
		return nil, -1, fmt.Errorf("stat: %w", err)
	}
	r, err := s.Open(ctx, at, info.Validator, off, min(max(info.Size-off, 1), readSize))
	if err != nil {
		return nil, info.Size, fmt.Errorf("read: %w", err)
	}
	defer r.Close()
	if data, err = io.ReadAll(io.LimitReader(r, readSize+1)); err != nil {
		err = fmt.Errorf("read: %w", err)
	}
	return data, info.Size, err
}

func roundTrip(ctx context.Context, s backends.Store) error {
	data := make([]byte, probeSize)
	_, _ = rand.Read(data) // never fails
	key, _ := newProbeKey()
	return withObject(ctx, s, key, data, func(at backends.Locator) error { return readBack(ctx, s, at, data) })
}

// withObject writes a test object, calls use, and deletes the object.
func withObject(ctx context.Context, s backends.Store, key string, data []byte, use func(backends.Locator) error) error {
	w, err := s.Create(ctx, key, int64(len(data)))
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	if _, err := w.Write(data); err != nil {
		return errors.Join(fmt.Errorf("write: %w", err), w.Cancel())
	}
	at, err := w.Commit(ctx)
	if err != nil {
		err = errors.Join(fmt.Errorf("commit: %w", err), w.Cancel())
		if derr := deleteObject(ctx, s, w.Locator()); derr != nil && !errors.Is(derr, backends.ErrNotFound) {
			err = errors.Join(err, derr) // the commit may have succeeded without an answer
		}
		return err
	}
	return errors.Join(use(at), deleteObject(ctx, s, at))
}

// deleteObject deletes the test object, also after the end of ctx, and checks that it is gone.
func deleteObject(ctx context.Context, s backends.Store, at backends.Locator) error {
	after, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTime)
	defer cancel()
	if err := s.Delete(after, at); err != nil {
		return fmt.Errorf("delete: %w", err)
	}
	switch _, err := s.Stat(after, at); {
	case errors.Is(err, backends.ErrNotFound):
		return nil
	case err != nil:
		return fmt.Errorf("stat after the deletion: %w", err)
	}
	return errors.New("the object still exists after its deletion")
}

func readBack(ctx context.Context, s backends.Store, at backends.Locator, data []byte) error {
	off := len(data) / 2
	got, size, err := readPart(ctx, s, at, int64(off))
	switch {
	case size != int64(len(data)) && size >= 0:
		return fmt.Errorf("stat: the size is %d bytes, but %d were written", size, len(data))
	case err == nil && !bytes.Equal(got, data[off:off+readSize]):
		return errors.New("read: the data differs from what was written")
	}
	return err
}
