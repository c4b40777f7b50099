package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// FilesOutside returns one page of the locations that belong to none of these nodes.
func (db *Inventory) FilesOutside(
	ctx context.Context, nodes []string, after int64, n int,
) ([]registry.NodeFile, error) {
	defer db.pool.Observe("files outside")()
	from, id := "image_locations l LEFT JOIN glimpse_location_node h", "l.id"
	if slices.Contains(nodes, "") { // the database then reads only the smaller table
		from, id = "image_locations l JOIN glimpse_location_node h", "h.location_id"
	}
	where := "l.deleted = 0"
	if len(nodes) > 0 {
		where += " AND (h.node IS NULL OR h.node NOT IN (" + engine.Placeholders(len(nodes)) + "))"
	}
	all, err := engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.NodeFile, error) {
		l := registry.ImageLocation{ImageID: c[4].String, Location: db.parseLocation(c)}
		return registry.NodeFile{ImageLocation: l, Node: c[5].String}, nil
	}, "SELECT l.id, l.value, l.meta_data, l.status, l.image_id, h.node FROM "+from+" ON h.location_id = l.id"+
		" WHERE "+where+" AND "+id+" > ? ORDER BY "+id+" LIMIT ?", append(engine.AppendStrings(nil, nodes), after, n)...)
	return all, db.pool.Wrap(ctx, "files outside", err)
}

// nodeNameKey and the id of a node are the name of a setting. The table of nodes forgets a node when it stops.
const nodeNameKey = "name of node "

// SaveNodeName keeps the name of a node for the time after its stop. It drops the names of stopped nodes without files.
func (db *Nodes) SaveNodeName(ctx context.Context, id, name string) error {
	if saved, err := db.settings.GetSetting(ctx, nodeNameKey+id); err != nil || saved == name {
		return err
	}
	unused, err := engine.QueryStrings(ctx, db.pool, "SELECT name FROM glimpse_setting WHERE name LIKE ?"+
		" AND SUBSTR(name, ?) NOT IN (SELECT node FROM glimpse_location_node) AND SUBSTR(name, ?) NOT IN (SELECT id FROM glimpse_nodes)",
		nodeNameKey+"%", len(nodeNameKey)+1, len(nodeNameKey)+1)
	if err != nil {
		return db.pool.Wrap(ctx, "save node name", err)
	}
	return db.write(ctx, "save node name", func(w *writer) error {
		for _, key := range append(unused, nodeNameKey+id) {
			w.Exec("DELETE FROM glimpse_setting WHERE name = ?", key)
		}
		w.Exec(db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, ?)", nodeNameKey+id, name)
		return nil
	})
}

// NodeName returns the last known name of a node, or "".
func (db *Nodes) NodeName(ctx context.Context, id string) (string, error) {
	names, err := engine.QueryStrings(ctx, db.pool, "SELECT name FROM glimpse_nodes WHERE id = ?", id)
	if err != nil {
		return "", db.pool.Wrap(ctx, "node name", err)
	}
	if len(names) > 0 {
		return names[0], nil
	}
	return db.settings.GetSetting(ctx, nodeNameKey+id)
}
