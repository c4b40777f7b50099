package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/backends/open"
	"glimpse/cachestore"
	"glimpse/cachestore/chunk"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/doctor"
	"glimpse/proxy/images/farstore"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/parallel"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

// CheckStores opens all stores that can be opened without a connection.
func CheckStores(ctx context.Context, c config.Config) error {
	var errs []error
	quota := cachestore.UploadQuota(int64(c.Cache.Memory.Size), chunk.DefaultGeometry)
	for _, id := range slices.Sorted(maps.Keys(c.Stores)) {
		oc, err := c.DecodeStore(id)
		if err == nil {
			oc.ChunkSize = chunk.DefaultGeometry.ChunkSize
			var part int64
			if part, err = open.Check(ctx, id, oc); err == nil {
				err = operations.CheckPart(id, part, quota, chunk.DefaultGeometry)
			}
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// ConnectStores runs the test of "glimpse store check" on each store. Before the first start of a node, it skips file stores: the
// database does not know their folders yet, and checkMachine checks them.
func ConnectStores(ctx context.Context, c config.Config, db *sqlstore.DB, log *slog.Logger, tests *doctor.ServiceTests) (err error) {
	var parts closers
	s := newStores(newCommand(c, log, &parts))
	s.DB = db
	defer func() { err = errors.Join(err, parts.close(ctx)) }()
	if s.NodeID, err = datadir.ReadID(s.Config.DataDir); err != nil {
		return nil //nolint:nilerr // checkMachine reports it
	}
	if s.DB != nil {
		if s.Settings, err = LoadClusterSettings(ctx, s.DB.Settings); err != nil {
			return err
		}
	}
	var errs []error
	for _, store := range slices.Sorted(maps.Keys(s.Config.Stores)) {
		kind, _ := s.Config.Stores[store]["type"].(string)
		if open.Traits(kind).Folder && (s.DB == nil || s.NodeID == "") {
			tests.Skip("store " + store + ": a folder is tested only with the database, after the first start of the node")
			continue
		}
		st, err := s.openStore(ctx, store)
		if err != nil {
			errs = append(errs, tests.Record("store "+store, "", err))
			continue
		}
		s.list = append(s.list, st)
	}
	w := &Admin{}
	if s.DB != nil {
		if err = s.buildIndex(); err == nil {
			s.learnFSIDs(ctx)
			w, err = s.openForCommand(s.Log)
		}
		if err != nil {
			return errors.Join(append(errs, err)...)
		}
	}
	isUntestable := func(st origin.Store) bool { return s.DB == nil && !doctor.IsWritable(st) }
	checks, err := w.checkEach(ctx, c, slices.DeleteFunc(slices.Clone(s.list), isUntestable))
	if err != nil {
		return errors.Join(append(errs, err)...)
	}
	for _, st := range s.list {
		if isUntestable(st) {
			tests.Skip("store " + st.ID + ": it is read-only, and no image is known without the database")
			continue
		}
		done := "wrote, read and deleted an object"
		if !doctor.IsWritable(st) {
			done = "read an image, if the store has one"
		}
		check := checks[st.ID]
		if errors.Is(check.Err, backends.ErrVacant) {
			tests.Skip("store " + st.ID + ": " + backends.ErrVacant.Error())
		} else if tests.Record("store "+st.ID, done, check.Err) != nil {
			errs = append(errs, fmt.Errorf("stores.%s: %w", st.ID, check.Err))
		}
		for _, text := range check.Warnings {
			tests.Warn("store " + st.ID + ": " + text)
		}
	}
	return errors.Join(errs...)
}

// StoreCheck is the result of CheckStore.
type StoreCheck struct {
	farstore.CheckReport
	Err  error
	Took time.Duration
}

// CheckEach tests several stores at the same time, and returns the results by id. It fails only if ctx ends early.
func (a *Admin) CheckEach(ctx context.Context, list []origin.Store) (map[string]StoreCheck, error) {
	return a.checkEach(ctx, a.owner.Config, list)
}

func (a *Admin) checkEach(ctx context.Context, c config.Config, list []origin.Store) (map[string]StoreCheck, error) {
	jobs, configs := make([]parallel.Job, len(list)), diagnosis.DecodeStores(c)
	for i, st := range list { // a test would count the test object of another store in its place as unfinished
		if oc := configs[st.ID]; oc.Driver != nil {
			place := oc.Place()
			if jobs[i].Names = place.Folders; place.Container != "" {
				jobs[i].Names = []string{place.Server + " " + place.Container}
			}
		}
	}
	results, byID := make([]StoreCheck, len(list)), map[string]StoreCheck{}
	err := parallel.RunJobs(ctx, jobs, func(ctx context.Context, i int) error {
		start := time.Now()
		report, err := a.CheckStore(ctx, list[i])
		results[i] = StoreCheck{report, err, time.Since(start)}
		return nil // RunJobs would repeat a failed test, and so hide the fault or wait twice
	}, func(i int, _ error) error {
		byID[list[i].ID] = results[i]
		return nil
	})
	return byID, err
}

// CheckStore tests a store; see doctor.CheckStore.
func (a *Admin) CheckStore(ctx context.Context, st origin.Store) (farstore.CheckReport, error) {
	return doctor.CheckStore(ctx, st, a.FindImageIn)
}

// errFound ends a search.
var errFound = errors.New("found")

// FindImageIn is a doctor.FindImage.
func (a *Admin) FindImageIn(ctx context.Context, store string) (found []backends.Locator, err error) {
	const wanted = 3
	further := 1000 // records after the first match, so that a store with one image costs no complete search
	err = a.ForEachImage(ctx, func(m image.Image) error {
		if further -= min(len(found), 1); further == 0 || len(found) == wanted {
			return errFound
		}
		places := a.Stores().In(m, store)
		if len(places) == 0 || m.Size == nil || *m.Size == 0 || a.Stores().ByID(store).IsUsers(m, places[0]) {
			return nil
		}
		if elsewhere, err := a.Resolver.IsOnOtherNode(ctx, places[0]); err != nil || elsewhere {
			return err
		}
		found = append(found, origin.Locator(m.ID, places[0]))
		return nil
	})
	if errors.Is(err, errFound) {
		return found, nil
	}
	return found, err
}
