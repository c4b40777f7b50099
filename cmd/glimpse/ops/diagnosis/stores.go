package diagnosis

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/services/consistency"
	"glimpse/registry"
	"glimpse/registry/image"
)

// DecodeStores returns the valid stores of a configuration by their ids.
func DecodeStores(c config.Config) map[string]open.Config {
	stores := map[string]open.Config{}
	for id := range c.Stores {
		if oc, err := c.DecodeStore(id); err == nil {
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

// Inventory knows the stores that images use.
type Inventory interface {
	registry.Locations
	registry.Consistency
}

// LogMissingStores logs the stores that images use and the configuration lacks. The search can take long.
func LogMissingStores(ctx context.Context, c config.Config, r Inventory, zoned registry.ZonedStores, log *slog.Logger) {
	if c.API.SingleStore || c.Node.Role == "client" { // no store ids, or too many nodes for a search in all locations
		return
	}
	ctx, cancel := context.WithTimeout(ctx, missingStoresTimeout)
	defer cancel()
	missing, err := FindMissingStores(ctx, c, r, zoned)
	switch {
	case ctx.Err() != nil: // the node stops, or the database is slow; each download also logs a missing store
	case err != nil:
		log.Warn("could not check whether the configuration contains the stores of all images", "error", err)
	case len(missing) > 0:
		log.Error("images use stores that are missing in the configuration; requests for their data return 503",
			"missing", missing, "configured", slices.Sorted(maps.Keys(c.Stores)))
	}
}

// FindMissingStores returns the ids of the stores that images use and the configuration lacks. It omits former ids of
// its stores, and the stores that this node can use through the nodes of their zones.
func FindMissingStores(
	ctx context.Context, c config.Config, r Inventory, zoned registry.ZonedStores,
) ([]string, error) {
	used, err := r.LocationStores(ctx, MaxMetadataTexts)
	used = slices.DeleteFunc(used, func(id string) bool { return c.Stores[id] != nil })
	if err == nil && len(used) > 0 && c.IsClustered() {
		var records []registry.StoreRecord
		records, err = zoned.StoreRecords(ctx)
		used = slices.DeleteFunc(used, func(id string) bool {
			return slices.ContainsFunc(records, func(r registry.StoreRecord) bool { return r.Store == id })
		})
	}
	if err != nil || len(used) == 0 {
		return used, err
	}
	var list []origin.Store
	for id, oc := range DecodeStores(c) {
		schemes := open.Schemes(oc.Type)
		list = append(list, origin.Store{ID: id, Zone: oc.Zone, Owns: oc.Owns(), Traits: oc.Traits(), Schemes: schemes})
	}
	stores, _ := origin.NewStores(list, "", false) // only a default store can fail
	isMissing := map[string]bool{}
	err = consistency.ForEachLocation(ctx, r, func(l registry.ImageLocation) {
		if id := l.Metadata[image.StoreKey]; slices.Contains(used, id) && stores.Of(l.Location) == nil {
			isMissing[id] = true
		}
	})
	return slices.DeleteFunc(used, func(id string) bool { return !isMissing[id] }), err
}
