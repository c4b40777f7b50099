package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// isUnchecked selects the locations l of images i with a hash that Glimpse has never compared. The hash of one location
// proves the others too. The hash queue has its own images, and marked data was compared.
const isUnchecked = " i.id = l.image_id AND l.deleted = 0 AND i.deleted = 0 AND i.status IN ('active', 'deactivated')" +
	" AND (i.size IS NULL OR i.size > 0) AND (i.os_hash_value <> '' OR i.checksum <> '')" +
	" AND NOT EXISTS (SELECT 1 FROM image_locations o JOIN glimpse_content c ON c.location_id = o.id" +
	" WHERE o.image_id = i.id AND o.deleted = 0)" +
	" AND NOT EXISTS (SELECT 1 FROM " + hashQueue + " q WHERE q.image_id = i.id)" +
	" AND NOT EXISTS (SELECT 1 FROM glimpse_location p WHERE p.location_id = l.id AND p.bad = 1)" +
	" AND NOT EXISTS (SELECT 1 FROM glimpse_location_audits d WHERE d.location_id = l.id AND d.damaged = 1)"

// CountUnchecked reads all locations.
func (db *Audits) CountUnchecked(ctx context.Context) (images int, err error) {
	defer db.pool.Observe("unchecked images")()
	query := "SELECT COUNT(DISTINCT i.id) FROM image_locations l JOIN images i ON" + isUnchecked
	err = db.pool.QueryRowContext(ctx, query).Scan(&images)
	return images, db.pool.Wrap(ctx, "unchecked images", err)
}

// UncheckedLocations reads all locations.
func (db *Audits) UncheckedLocations(ctx context.Context, n int) ([]registry.LocationAudit, error) {
	return db.queryAudits(ctx, "unchecked images", auditColumns+" JOIN images i ON"+isUnchecked+
		" WHERE a.claimed_until <= "+db.dialect.CurrentTime()+
		" ORDER BY i.visibility = 'public' DESC, i.created_at DESC, l.id LIMIT ?", n)
}

// HoldingHosts returns the sorted names of the hosts with a hold on an image.
func (db *Audits) HoldingHosts(ctx context.Context, imageID string) ([]string, error) {
	defer db.pool.Observe("holder of an image")()
	query := "SELECT host FROM glimpse_holds WHERE image_id = ? AND expires > " + db.dialect.CurrentTime()
	hosts, err := engine.QueryStrings(ctx, db.pool, query, imageID)
	for i, name := range hosts {
		hosts[i], _ = registry.SplitHoldName(name)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts), db.pool.Wrap(ctx, "holder of an image", err)
}
