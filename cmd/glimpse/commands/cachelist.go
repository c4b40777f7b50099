package commands

import (
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/registry/base/usertext"
	"glimpse/registry/sqlstore"

	"github.com/dustin/go-humanize"
)

type cacheList struct {
	opsFlags
	jsonFlag
}

// cacheRow describes an image in one state. An image that is cached and queued has two rows.
type cacheRow struct {
	ID       string    `json:"id"`
	Name     string    `json:"name"`
	State    string    `json:"state"` // cached, queued or not cached
	Pinned   bool      `json:"pinned"`
	Zones    []string  `json:"zones,omitzero"` // of a queued image; "" stands for any zone
	Size     *int64    `json:"size,omitzero"`  // this and the next fields describe a cached image
	Hits     *int64    `json:"hits,omitzero"`
	LastRead time.Time `json:"last_read,omitzero"`
	Nodes    []string  `json:"nodes,omitzero"`
}

func (c cacheList) Run(ctx context.Context, out io.Writer) error {
	found, err := c.withUpstreamNode(ctx, func(n *opsapi.Client) error { return c.printUpstreamCache(ctx, out, n) })
	if found || err != nil {
		return err
	}
	return c.withCaches(ctx, storage.Reading, func(db *sqlstore.DB, caches opsapi.AllCaches) error {
		rows, err := loadCacheRows(ctx, db, caches)
		if err != nil {
			return err
		}
		if c.JSON {
			return printJSON(out, rows)
		}
		t := newTable(out, "id", "name", "state", "size", "hits", "last read", "nodes")
		for _, r := range rows {
			cells := []any{r.ID, usertext.Line(r.Name), r.describeState()}
			if r.Size != nil {
				cells = append(cells, humanize.IBytes(uint64(*r.Size)), *r.Hits, r.LastRead.Format(time.DateTime), strings.Join(r.Nodes, "\n"))
			}
			t.AppendRow(cells)
		}
		t.Render()
		return nil
	})
}

// loadCacheRows reads the queue first, because an image leaves it after its data is cached.
func loadCacheRows(ctx context.Context, db *sqlstore.DB, caches opsapi.AllCaches) (rows []cacheRow, err error) {
	queued, err := db.Caches.QueuedImages(ctx)
	if err != nil {
		return nil, err
	}
	zones, err := db.Caches.QueuedZones(ctx)
	if err != nil {
		return nil, err
	}
	cached, err := caches.List(ctx)
	if err != nil {
		return nil, err
	}
	pinned, err := db.Caches.PinnedImages(ctx)
	if err != nil {
		return nil, err
	}
	var ids []string
	add := func(r cacheRow) {
		r.Pinned = slices.Contains(pinned, r.ID)
		rows, ids = append(rows, r), append(ids, r.ID)
	}
	for _, m := range cached {
		add(cacheRow{ID: m.ID, State: "cached", Size: &m.Size, Hits: &m.Hits, LastRead: m.LastRead.UTC(), Nodes: m.Names})
	}
	for _, id := range queued {
		add(cacheRow{ID: id, State: "queued", Zones: zones[id]})
	}
	for _, id := range pinned {
		if !slices.Contains(ids, id) {
			add(cacheRow{ID: id, State: "not cached"})
		}
	}
	names, err := db.Caches.ImageNames(ctx, ids)
	for i := range rows {
		rows[i].Name = names[rows[i].ID]
	}
	return rows, err
}

func (r cacheRow) describeState() string {
	text := r.State
	if named := slices.DeleteFunc(slices.Clone(r.Zones), func(zone string) bool { return zone == "" }); len(named) > 0 {
		if len(named) < len(r.Zones) {
			named = slices.Insert(named, 0, "any zone")
		}
		text += " for " + strings.Join(named, ", ")
	}
	if r.Pinned {
		text += ", pinned"
	}
	return text
}

// printUpstreamCache prints the images in the cache of one node. Their names are not known there.
func (c cacheList) printUpstreamCache(ctx context.Context, out io.Writer, n *opsapi.Client) error {
	list, err := n.CachedImages(ctx)
	if err != nil {
		return err
	}
	if c.JSON {
		return printJSON(out, list)
	}
	t := newTable(out, "id", "size", "on this node")
	for _, m := range list {
		t.AppendRow([]any{m.ID, humanize.IBytes(uint64(m.Size)), humanize.IBytes(uint64(m.Cached))})
	}
	t.Render()
	return nil
}
