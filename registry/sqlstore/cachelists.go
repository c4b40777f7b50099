package sqlstore

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

const (
	// listBatch is the number of cached objects in a transaction.
	listBatch = 100
	// maxObjectKey is the length of the column. Only keys with an owner of about 100 characters or more are longer.
	maxObjectKey = 255
)

// A node that answers calls copies the end of its report to a counter, which has its id without dashes as the name. The next report
// of any other process with this id ends the match.
const counterOfNode = "REPLACE(n.node, '-', '')"

// ReportCachingNode stores which removals a node has carried out.
func (db *Caches) ReportCachingNode(ctx context.Context, n registry.CachingNode) error {
	return db.write(ctx, "report caching node", func(w *writer) error {
		w.Exec("REPLACE INTO glimpse_caching_nodes (node, api, removals, expires) VALUES (?, ?, ?, "+db.dialect.CurrentTime()+" + ?)", n.ID, n.API, n.Removals, n.TTL.Microseconds())
		if n.AnswersCalls {
			w.Exec("REPLACE INTO glimpse_cache_counters (name, value) SELECT "+counterOfNode+", n.expires FROM glimpse_caching_nodes n WHERE n.node = ?", n.ID)
		}
		return nil
	})
}

// CachingNodes returns the live nodes.
func (db *Caches) CachingNodes(ctx context.Context) (nodes []registry.CachingNode, requested bool, err error) {
	defer db.pool.Observe("caching nodes")()
	now := db.dialect.CurrentTime()
	nodes, err = engine.QueryRows(ctx, db.pool, func(c []engine.Cell) (registry.CachingNode, error) {
		return registry.CachingNode{
			ID: c[0].String, API: c[1].String, Removals: c[2].Int(), TTL: time.Duration(c[3].Int()) * time.Microsecond,
			Name: cmp.Or(c[4].String, c[1].String), AnswersCalls: c[5].Bool(),
		}, nil
	}, "SELECT n.node, n.api, n.removals, n.expires - ("+now+"), m.name, EXISTS (SELECT 1 FROM glimpse_cache_counters c WHERE c.name = "+counterOfNode+" AND c.value = n.expires)"+
		" FROM glimpse_caching_nodes n LEFT JOIN glimpse_nodes m ON m.id = n.node WHERE n.expires > "+now)
	if err == nil {
		err = db.pool.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM glimpse_cache_counters WHERE name = 'lists until' AND value > "+now+")").Scan(&requested)
	}
	return nodes, requested, db.pool.Wrap(ctx, "caching nodes", err)
}

// RequestCacheLists makes all nodes save their lists now.
func (db *Caches) RequestCacheLists(ctx context.Context, keep time.Duration) error {
	return db.write(ctx, "request cache lists", func(w *writer) error {
		w.requestReports()
		w.Exec("REPLACE INTO glimpse_cache_counters (name, value) VALUES ('lists until', "+db.dialect.CurrentTime()+" + ?)", keep.Microseconds())
		return nil
	})
}

// SaveCacheList writes a row for each image of an object.
func (db *Caches) SaveCacheList(ctx context.Context, node string, changed []registry.CachedObject) error {
	for batch := range slices.Chunk(changed, listBatch) {
		var keys []string
		var rows []any
		for _, o := range batch {
			if len(o.Key) > maxObjectKey {
				continue
			}
			keys = append(keys, o.Key)
			for _, id := range o.Images {
				rows = append(rows, o.Key, node, id, o.Size, append([]byte{}, o.Extents...), o.Count, o.Hits, o.LastRead.UnixMicro(), o.CachedAt.UnixMicro())
			}
		}
		err := db.write(ctx, "save cache list", func(w *writer) error {
			w.Exec("DELETE FROM glimpse_cached_objects WHERE node = ? AND object_key"+engine.InList(keys), engine.AppendStrings([]any{node}, keys)...)
			for values := range slices.Chunk(rows, 9*listBatch) {
				row := "(" + engine.Placeholders(9) + ")"
				w.Exec("INSERT INTO glimpse_cached_objects (object_key, node, image_id, size, extents, extent_count, hits, last_read, cached_at) VALUES "+
					row+strings.Repeat(", "+row, len(values)/9-1), values...)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// LoadCacheList returns the objects that a node has saved.
func (db *Caches) LoadCacheList(ctx context.Context, node string, names []string) (list []registry.CachedObject, err error) {
	defer db.pool.Observe("load cache list")()
	where, args := "node = ?", []any{node}
	if len(names) > 0 {
		where, args = where+" AND (object_key"+engine.InList(names)+" OR image_id"+engine.InList(names)+")", engine.AppendStrings(engine.AppendStrings(args, names), names)
	}
	for c, err := range engine.ReadRows(ctx, db.pool, "SELECT object_key, image_id, size, extents, extent_count, hits, last_read, cached_at FROM glimpse_cached_objects WHERE "+where+" ORDER BY object_key, image_id", args...) {
		if err != nil {
			return nil, db.pool.Wrap(ctx, "load cache list", err)
		}
		if len(list) == 0 || list[len(list)-1].Key != c[0].String {
			list = append(list, registry.CachedObject{
				Key: c[0].String, Size: c[2].Int(), Extents: []byte(c[3].String), Count: int(c[4].Int()), Hits: c[5].Int(),
				LastRead: time.UnixMicro(c[6].Int()), CachedAt: time.UnixMicro(c[7].Int()),
			})
		}
		o := &list[len(list)-1]
		o.Images = append(o.Images, c[1].String)
	}
	return list, nil
}
