package sqlstore

import (
	"context"
	"slices"

	"glimpse/registry"
)

// FilesOutside returns one page of the locations that belong to none of these nodes.
func (db *DB) FilesOutside(ctx context.Context, nodes []string, after int64, n int) ([]registry.NodeFile, error) {
	defer db.observe("files outside")()
	from, id := "image_locations l LEFT JOIN glimpse_location_node h", "l.id"
	if slices.Contains(nodes, "") { // the database then reads only the smaller table
		from, id = "image_locations l JOIN glimpse_location_node h", "h.location_id"
	}
	where := "l.deleted = 0"
	if len(nodes) > 0 {
		where += " AND (h.node IS NULL OR h.node NOT IN (" + placeholders(len(nodes)) + "))"
	}
	all, err := queryRows(ctx, db.pool, func(c []cell) (registry.NodeFile, error) {
		l := registry.ImageLocation{ImageID: c[4].String, Location: db.parseLocation(c)}
		return registry.NodeFile{ImageLocation: l, Node: c[5].String}, nil
	}, "SELECT l.id, l.value, l.meta_data, l.status, l.image_id, h.node FROM "+from+" ON h.location_id = l.id"+
		" WHERE "+where+" AND "+id+" > ? ORDER BY "+id+" LIMIT ?", append(appendStrings(nil, nodes), after, n)...)
	return all, db.wrap(ctx, "files outside", err)
}

// nodeNameKey and the id of a node are the name of a setting. The table of nodes forgets a node when it stops.
const nodeNameKey = "name of node "

// SaveNodeName keeps the name of a node for the time after its stop. It drops the names of stopped nodes without files.
func (db *DB) SaveNodeName(ctx context.Context, id, name string) error {
	if saved, err := db.GetSetting(ctx, nodeNameKey+id); err != nil || saved == name {
		return err
	}
	unused, err := queryStrings(ctx, db.pool, "SELECT name FROM glimpse_setting WHERE name LIKE ?"+
		" AND SUBSTR(name, ?) NOT IN (SELECT node FROM glimpse_location_node) AND SUBSTR(name, ?) NOT IN (SELECT id FROM glimpse_nodes)",
		nodeNameKey+"%", len(nodeNameKey)+1, len(nodeNameKey)+1)
	if err != nil {
		return db.wrap(ctx, "save node name", err)
	}
	return db.write(ctx, "save node name", func(w *writer) error {
		for _, key := range append(unused, nodeNameKey+id) {
			w.exec("DELETE FROM glimpse_setting WHERE name = ?", key)
		}
		w.exec(db.dialect.insertIgnore()+" glimpse_setting (name, value) VALUES (?, ?)", nodeNameKey+id, name)
		return nil
	})
}

// NodeName returns the last known name of a node, or "".
func (db *DB) NodeName(ctx context.Context, id string) (string, error) {
	names, err := queryStrings(ctx, db.pool, "SELECT name FROM glimpse_nodes WHERE id = ?", id)
	if err != nil {
		return "", db.wrap(ctx, "node name", err)
	}
	if len(names) > 0 {
		return names[0], nil
	}
	return db.GetSetting(ctx, nodeNameKey+id)
}
