package sqlstore

import (
	"context"
	"strings"

	"glimpse/registry/base/pause"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// Glimpse keeps facts about a location under the id of its row: pins, hashes, audits, and the node that has
// the file. After a backup of Glance's tables was loaded, a new location can have the id of another one. So the facts are
// bound to the identity of the location, see image.Location.Identity. Facts of another identity count as
// missing, and the next write removes them.
//
// Nodes of earlier versions store facts without an identity. bindLocations adds it.

// bindingColumns say to which location the facts with an id belong, and which location has this id now.
const bindingColumns = "l.image_id, l.value, b.identity"

// currentIdentity returns "" if the location is unknown. The cells are bindingColumns.
func (db *core) currentIdentity(c []engine.Cell) string {
	return image.Location{URL: db.urlCipher.Decrypt(c[1].String)}.Identity(c[0].String)
}

// isOfOtherLocation reports whether the facts belong to a former location with the same id. The cells are bindingColumns.
func (db *core) isOfOtherLocation(c []engine.Cell) bool {
	now, bound := db.currentIdentity(c), c[2].String
	return now != "" && bound != "" && bound != now
}

// queryFacts returns columns of a table f with facts about a location, or nil if it has none of its own.
func (db *core) queryFacts(ctx context.Context, q engine.Querier, columns, table string, locationID int64) ([]engine.Cell, error) {
	where := "f.location_id = ?"
	//mutate:false TestNewChecksumEndsPinAndHash
	if table != "glimpse_location_node" { // a replaced file stays on its node
		where += " AND NOT " + db.hasNewChecksum()
	}
	c, err := engine.QueryRow(ctx, q, "SELECT "+bindingColumns+", "+columns+" FROM "+table+" f LEFT JOIN image_locations l ON l.id = f.location_id"+
		" LEFT JOIN glimpse_location_identity b ON b.location_id = f.location_id WHERE "+where, locationID)
	if err != nil || c == nil {
		return nil, err
	}
	//mutate:false TestFactsBelongToOneLocation
	if db.isOfOtherLocation(c) {
		return nil, nil
	}
	return c[3:], nil
}

// bindLocation prepares a write of facts. It removes those of another location with the same id. If the caller's are
// of another identity than the present one, the transaction ends with NotFound; "" accepts all.
func (w locationFacts) bindLocation(id int64, identity string) {
	c := w.Row("SELECT "+bindingColumns+" FROM image_locations l LEFT JOIN glimpse_location_identity b ON b.location_id = l.id WHERE l.id = ?", id)
	if c == nil {
		return // purged
	}
	now, bound := w.db.currentIdentity(c), c[2].String
	//mutate:false TestFactsBelongToOneLocation
	if identity != "" && now != "" && identity != now {
		w.Fail(image.Errorf(image.NotFound, "Location %d names another object now.", id))
	}
	if now == "" || bound == now {
		return
	}
	if bound != "" {
		w.deleteLocationData(id)
	}
	w.Exec("INSERT INTO glimpse_location_identity (location_id, identity) VALUES (?, ?)"+w.db.dialect.OnDuplicateKey("location_id", "identity = ?"), id, now, now)
}

// bindLocations binds all facts. It removes those of other locations, or that contradict the image.
func (db *Purger) bindLocations(ctx context.Context) (removed int, err error) {
	for after := int64(0); ; {
		last, unbound, wrong, err := db.findUnbound(ctx, after)
		if err != nil || last == after {
			return removed, err
		}
		after = last
		if err := pause.ForRequest(ctx); err != nil {
			return removed, err
		}
		if len(unbound)+len(wrong) == 0 {
			continue
		}
		err = db.write(ctx, "bind locations", func(w *writer) error {
			if len(unbound) > 0 {
				w.Exec(db.dialect.InsertIgnore()+" glimpse_location_identity (location_id, identity) VALUES (?, ?)"+strings.Repeat(", (?, ?)", len(unbound)/2-1), unbound...)
			}
			for _, id := range wrong {
				w.facts().deleteLocationData(id)
				w.facts().bindLocation(id, "")
			}
			return nil
		})
		if err != nil {
			return removed, err
		}
		removed += len(wrong)
	}
}

// findUnbound reads a batch of locations: the last id, the ids and identities of new ones, and the ids with wrong
// facts.
func (db *Purger) findUnbound(ctx context.Context, after int64) (last int64, unbound []any, wrong []int64, err error) {
	defer db.pool.Observe("unbound locations")()
	last = after
	for c, err := range engine.ReadRows(ctx, db.pool, "SELECT "+bindingColumns+", l.id,"+
		" COALESCE(i.size <> c.size OR i.os_hash_algo = c.algo AND i.os_hash_value <> '' AND LOWER(i.os_hash_value) <> LOWER(c.hash), 0)"+
		" FROM image_locations l JOIN images i ON i.id = l.image_id LEFT JOIN glimpse_content c ON c.location_id = l.id"+
		" LEFT JOIN glimpse_location_identity b ON b.location_id = l.id WHERE l.id > ? AND l.deleted = 0 ORDER BY l.id LIMIT ?", after, purgeBatch) {
		if err != nil {
			return after, nil, nil, db.pool.Wrap(ctx, "unbound locations", err)
		}
		last = c[3].Int()
		switch now, contradicts := db.currentIdentity(c), c[4].Bool(); {
		case now == "" || now == c[2].String:
		case !c[2].Valid && !contradicts:
			unbound = append(unbound, last, now)
		default:
			wrong = append(wrong, last)
		}
	}
	return last, unbound, wrong, nil
}

// locationFacts changes the pins, hashes, audits and holders of locations within a transaction.
type locationFacts struct {
	*engine.Tx
	db *core
}

func (w *writer) facts() locationFacts { return locationFacts{w.Tx, w.db} }
