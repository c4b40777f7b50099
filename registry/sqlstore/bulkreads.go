package sqlstore

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

// maxBulkBytes limits the records that one statement returns.
const maxBulkBytes = 4 << 20

type bulkReads struct{ db *core }

// BulkReads returns the reads for nodes that save records for an outage.
func (db *Images) BulkReads() registry.BulkReads { return bulkReads{db.core} }

// factTables adds the facts to the locations l.
const factTables = "image_locations l LEFT JOIN glimpse_location p ON p.location_id = l.id LEFT JOIN glimpse_content c ON c.location_id = l.id" +
	" LEFT JOIN glimpse_location_node n ON n.location_id = l.id"

// stampColumn returns a digest of all rows of the image i. Times would not do: they have whole seconds, and a Glance changes
// members without the time of the image. SQLite has no digests, and no network that needs them.
func (b bulkReads) stampColumn() string {
	digest, sum, checksum := "LEFT(SHA2(%s, 256), 24)", "SUM", "CRC32"
	if !b.db.pool.HasServer() {
		digest, sum, checksum = "%s", "GROUP_CONCAT", ""
	}
	rows := func(columns, tables string) string {
		return "(SELECT " + sum + "(" + checksum + "(CONCAT_WS('|', " + columns + "))) FROM " + tables + " WHERE image_id = i.id AND " + live + ")"
	}
	parts := slices.Concat(imageColumns, []string{
		"updated_at",
		"(SELECT version FROM glimpse_image_version WHERE image_id = i.id)",
		rows("name, value", "image_properties"),
		rows("id, value", "image_tags"),
		//mutate:replace registry/offline.TestChangesWithoutInvalidationAreFound "id, member, status" => "1, 1"
		rows("id, member, status", "image_members"),
		rows("l.id, l.value, l.meta_data, l.status, p.size, p.bad, HEX(p.validator), HEX(c.content_key), HEX(c.hash), HEX(n.node)", factTables),
	})
	return fmt.Sprintf(digest, "CONCAT_WS('|', "+strings.Join(parts, ", ")+")")
}

func (b bulkReads) ImageStamps(ctx context.Context, stores, ids []string, limit int) ([]registry.ImageStamp, error) {
	defer b.db.pool.Observe("image stamps")()
	var args []any
	for _, id := range stores {
		var quoted strings.Builder
		writeJSONString(&quoted, id)
		args = append(args, quoted.String())
	}
	inStores := "SELECT image_id FROM image_locations WHERE " + live + " AND (1 = 0" + strings.Repeat(" OR INSTR(meta_data, ?) > 0", len(stores)) + ")"
	if len(ids) > 0 {
		inStores += " AND image_id" + engine.InList(ids)
		args = engine.AppendStrings(args, ids)
	}
	// The inner query has the limit, so that the server computes no stamp in vain.
	const order = " ORDER BY visibility = 'public' DESC, created_at DESC, id"
	chosen := "SELECT id AS chosen FROM images WHERE " + live + " AND status IN ('active', 'deactivated') AND id IN (" + inStores + ")" + order + " LIMIT ?"
	all, err := engine.QueryRows(ctx, b.db.pool, func(c []engine.Cell) (registry.ImageStamp, error) {
		return registry.ImageStamp{ID: c[0].String, Size: c[1].Int(), Stamp: c[2].String}, nil
	}, "SELECT id, size, "+b.stampColumn()+" FROM ("+chosen+") s JOIN images i ON i.id = s.chosen"+order, append(args, limit)...)
	return all, b.db.pool.Wrap(ctx, "image stamps", err)
}

func (b bulkReads) ImageFacts(ctx context.Context, ids []string) ([]registry.ImageFacts, error) {
	defer b.db.pool.Observe("image facts")()
	all, err := b.readFacts(ctx, ids)
	return all, b.db.pool.Wrap(ctx, "image facts", err)
}

func (b bulkReads) readFacts(ctx context.Context, ids []string) (all []registry.ImageFacts, err error) {
	records, err := b.readRecords(ctx, ids)
	if err != nil {
		return nil, err
	}
	members, err := queryMembers(ctx, b.db.pool, memberColumns+" WHERE "+live+" AND image_id"+engine.InList(ids)+" ORDER BY id", engine.AppendStrings(nil, ids)...)
	if err != nil {
		return nil, err
	}
	locations, err := b.readLocations(ctx, ids)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		if r.deleted || r.Status != image.Active && r.Status != image.Deactivated {
			continue
		}
		f := registry.ImageFacts{Record: r.Image, Locations: map[int64]registry.LocationFacts{}}
		for _, m := range members {
			//mutate:true registry/offline.TestRestartedNodeKnowsTheImagesOfItsStore
			if strings.EqualFold(m.ImageID, r.ID) {
				f.Members = append(f.Members, m)
			}
		}
		for _, l := range r.Locations {
			f.Locations[l.ID] = locations[l.ID]
		}
		all = append(all, f)
	}
	return all, nil
}

func (b bulkReads) readRecords(ctx context.Context, ids []string) ([]*record, error) {
	records, fit, err := b.db.loadWithin(ctx, b.db.pool, recordQuery{ids: ids, limit: maxBulkBytes})
	if fit || err != nil {
		return records, err
	}
	if records, err = b.readRecords(ctx, ids[:len(ids)/2]); err != nil {
		return nil, err
	}
	rest, err := b.readRecords(ctx, ids[len(ids)/2:])
	return append(records, rest...), err
}

// readLocations is queryFacts for all tables and all locations of the images.
func (b bulkReads) readLocations(ctx context.Context, ids []string) (map[int64]registry.LocationFacts, error) {
	all := map[int64]registry.LocationFacts{}
	query := "SELECT " + bindingColumns + ", l.id, n.node, p.size, p.validator, p.bad," +
		" c.algo, c.hash, c.size, c.content_key, " + b.db.hasNewChecksum() + " FROM " + factTables +
		" LEFT JOIN glimpse_location_identity b ON b.location_id = l.id WHERE l.image_id" + engine.InList(ids)
	for c, err := range engine.ReadRows(ctx, b.db.pool, query, engine.AppendStrings(nil, ids)...) {
		if err != nil {
			return nil, err
		}
		//mutate:false registry/offline.TestChangesWithoutInvalidationAreFound
		if b.db.isOfOtherLocation(c) {
			continue
		}
		id, f := c[3].Int(), registry.LocationFacts{Holder: c[4].String}
		isReplaced := c[12].Bool()
		if c[5].Valid && !isReplaced {
			f.Pin = &registry.Pin{LocationID: id, Size: c[5].Int(), Validator: c[6].String, Corrupt: c[7].Bool()}
		}
		if c[11].Valid && !isReplaced {
			f.Content = &registry.VerifiedContent{LocationID: id, Algo: c[8].String, Hash: c[9].String, Size: c[10].Int(), Key: c[11].String}
		}
		all[id] = f
	}
	return all, nil
}

func (b bulkReads) WholeManifests(ctx context.Context, keys []string) (map[string]map[int][]byte, error) {
	defer b.db.pool.Observe("whole manifests")()
	all := map[string]map[int][]byte{}
	query := "SELECT content_key, segment, data FROM glimpse_manifest WHERE content_key" + engine.InList(keys)
	for c, err := range engine.ReadRows(ctx, b.db.pool, query, engine.AppendStrings(nil, keys)...) {
		if err != nil {
			return nil, b.db.pool.Wrap(ctx, "whole manifests", err)
		}
		key := c[0].String
		if all[key] == nil {
			all[key] = map[int][]byte{}
		}
		all[key][int(c[1].Int())] = []byte(c[2].String)
	}
	return all, nil
}
