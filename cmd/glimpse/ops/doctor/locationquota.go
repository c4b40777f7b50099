package doctor

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"

	"glimpse/backends"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// countSiteStores counts the writable stores of this node and of other zones. It returns 0 if none of them has a zone.
func countSiteStores(c config.Config, records []registry.StoreRecord) int {
	writable, hasSites := map[string]bool{}, false
	for id, oc := range diagnosis.DecodeStores(c) {
		if !oc.ReadOnly && !oc.Traits().ReadOnly {
			writable[id], hasSites = true, hasSites || oc.Zone != ""
		}
	}
	for _, r := range records {
		var described struct {
			ReadOnly bool
			Caps     backends.Caps
		}
		if json.Unmarshal([]byte(r.Description), &described) == nil && !described.ReadOnly && !described.Caps.ReadOnly {
			writable[r.Store], hasSites = true, true
		}
	}
	if !hasSites {
		return 0
	}
	return len(writable)
}

// checkLocationQuota warns if an image can't have a copy at each site. Without a database, only the configured stores count.
func checkLocationQuota(ctx context.Context, c config.Config, db *sqlstore.DB, log *slog.Logger, skip func(string)) {
	quota := c.API.ImageLocationQuota
	if quota < 0 {
		return
	}
	var records []registry.StoreRecord
	var err error
	if db != nil {
		records, err = db.Nodes.StoreRecords(ctx)
	}
	switch stores := countSiteStores(c, records); {
	case stores > quota:
		log.WarnContext(ctx,
			"api.image_location_quota is lower than the number of stores, so no image can reach all sites",
			"remedy", "raise the quota on all nodes, and restart them", "quota", quota, "stores", stores)
	case stores > 0 && c.IsClustered() && (db == nil || err != nil):
		skip(fmt.Sprintf("whether api.image_location_quota (%d) allows a copy at each site; only the database knows all sites", quota))
	}
}
