package diagnosis

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
)

// DecodeStores returns the valid stores of a configuration by their ids.
func DecodeStores(c config.Config) map[string]open.Config {
	stores := map[string]open.Config{}
	for id, keys := range c.Stores {
		if oc, err := open.Decode(id, keys, open.Dirs{Data: c.DataDir, Config: c.FilesDir()}); err == nil {
			stores[id] = oc
		}
	}
	return stores
}

// UnsharedStores returns the ids of the stores in which each node has its own files.
func UnsharedStores(c config.Config) []string {
	stores := DecodeStores(c)
	return slices.DeleteFunc(slices.Sorted(maps.Keys(stores)), func(id string) bool { return !stores[id].IsNodeLocal() })
}

const (
	missingStoresTimeout = time.Minute
	// MaxMetadataTexts limits the different metadata texts. Each store normally has one.
	MaxMetadataTexts = 100
)

// StoreRegistry knows the stores that images use, and those that other nodes have described.
type StoreRegistry interface {
	registry.Locations
	StoreRecords(ctx context.Context) ([]registry.StoreRecord, error)
}

// LogMissingStores logs the stores that images use and the configuration lacks. The search can take long.
func LogMissingStores(ctx context.Context, c config.Config, r StoreRegistry, log *slog.Logger) {
	if c.API.SingleStore { // locations contain no store ids
		return
	}
	ctx, cancel := context.WithTimeout(ctx, missingStoresTimeout)
	defer cancel()
	missing, err := FindMissingStores(ctx, c, r)
	switch {
	case ctx.Err() != nil: // the node stops, or the database is slow; each download also logs a missing store
	case err != nil:
		log.Warn("could not check whether the configuration contains the stores of all images", "error", err)
	case len(missing) > 0:
		log.Error("images use stores that are missing in the configuration; requests for their data return 503",
			"missing", missing, "configured", slices.Sorted(maps.Keys(c.Stores)))
	}
}

// FindMissingStores omits the stores that this node can use through the nodes of their zones.
func FindMissingStores(ctx context.Context, c config.Config, r StoreRegistry) ([]string, error) {
	used, err := FindUnconfiguredStores(ctx, c, r)
	if err != nil || len(used) == 0 || !c.IsClustered() {
		return used, err
	}
	records, err := r.StoreRecords(ctx)
	return slices.DeleteFunc(used, func(id string) bool {
		return slices.ContainsFunc(records, func(r registry.StoreRecord) bool { return r.Store == id })
	}), err
}

// FindUnconfiguredStores returns the ids of the stores that images use and the configuration lacks.
func FindUnconfiguredStores(ctx context.Context, c config.Config, r registry.Locations) ([]string, error) {
	used, err := r.LocationStores(ctx, MaxMetadataTexts)
	return slices.DeleteFunc(used, func(id string) bool { return c.Stores[id] != nil }), err
}
