package search

import (
	"context"
	"math"
	"strconv"
	"strings"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// candidates are the images that match one filter. An index finds them, in no useful order.
type candidates struct {
	column   string // identifies the image
	table    string // with a hint to use the index
	where    engine.Clause
	repeated bool // an image can have several rows
	child    int  // index in pageSearch.children; -1: a filter on images
}

// query returns the column of at most n images.
func (c candidates) query(n int) engine.Clause {
	distinct := ""
	if c.repeated {
		distinct = "DISTINCT "
	}
	return engine.Clause{SQL: "SELECT " + distinct + c.column + " AS id FROM " + c.table + " WHERE " + c.where.SQL + " LIMIT " + strconv.Itoa(n), Args: c.where.Args}
}

// join returns the rows i of all candidates. CROSS JOIN in SQLite, KeepOrder in MySQL and the LIMIT make the engine
// read them first.
func (c candidates) join() engine.Clause {
	q := c.query(math.MaxInt64)
	key := c.column
	if key == "image_id" {
		key = "id"
	}
	return engine.Clause{SQL: "(" + q.SQL + ") c CROSS JOIN images i ON i." + key + " = c.id", Args: q.Args}
}

// listCandidates returns the candidates of each filter that has an index.
func (s *pageSearch) listCandidates() []candidates {
	var all []candidates
	// The candidates may contain deleted images if only Glance has an index.
	images := func(index string, where engine.Clause) {
		table := "images"
		if index != "" {
			where.SQL = "deleted = 0 AND " + where.SQL
			table += s.force(index)
		}
		if index == "" || s.indexes[engine.TablePrefix+index] {
			all = append(all, candidates{s.finder.pool.Dialect.RowKey(), table, where, false, -1})
		}
	}
	for i, f := range s.children {
		if s.indexes[engine.TablePrefix+f.index] {
			all = append(all, candidates{"image_id", f.table + s.force(f.index), engine.Clause{SQL: "deleted = 0 AND " + f.where.SQL, Args: f.where.Args}, f.repeated, i})
		}
	}
	for _, e := range s.q.Equals {
		if e.Property {
			continue
		}
		value := engine.EqualsAny(e.Field, e.Values...)
		switch e.Field {
		case "name", "status", "disk_format":
			images("images_"+e.Field, value)
		case "id", "checksum", "os_hash_value":
			images("", value)
		case "size":
			if number, err := numberCondition(e); err == nil {
				images("images_size", engine.Clause{SQL: strings.ReplaceAll(number.SQL, "i.", ""), Args: number.Args})
			}
		}
	}
	if s.q.Hidden && !s.isByID() { // by id, these images are a range of their index
		images("", engine.Clause{SQL: "os_hidden = 1"})
	}
	if s.q.Protected != nil {
		images("images_protected", engine.Clause{SQL: "protected = ?", Args: []any{*s.q.Protected}})
	}
	if s.q.Owner != nil {
		images("images_owner", engine.EqualsAny("owner", *s.q.Owner))
	}
	for _, r := range s.q.Ranges {
		if within := rangeConditions("size", r); r.Field == "size" && len(within) > 0 {
			images("images_size", within.Join())
		}
	}
	for _, field := range []string{"created_at", "updated_at"} {
		if field == s.keys[0].Field && s.hasSortedIndexes() {
			continue // these images are a range of the index with the requested order
		}
		if within := s.finder.timeConditions(field, s.q.Times); len(within) > 0 {
			images("", within.Join())
		}
	}
	return all
}

func rangeConditions(column string, r registry.RangeFilter) (c engine.Conditions) {
	if r.Min != nil {
		c.Add(column+" >= ?", *r.Min)
	}
	if r.Max != nil {
		c.Add(column+" <= ?", *r.Max)
	}
	return c
}

// timeConditions returns the filters that limit a time to a range of its index.
func (f *Finder) timeConditions(field string, filters []registry.TimeFilter) (c engine.Conditions) {
	for _, t := range filters {
		if t.Field == field && t.Op != "neq" {
			c.Add(field+" "+operators[t.Op]+" ?", f.pool.Dialect.FormatTime(t.At))
		}
	}
	return c
}

// findFewest counts each filter's candidates up to limit. It returns the smallest number, and its index in all.
func (f *Finder) findFewest(ctx context.Context, all []candidates, limit int) (fewest, n int, err error) {
	if len(all) == 0 {
		return 0, limit, nil
	}
	counts := make([]string, len(all))
	var args []any
	for i, c := range all {
		c.repeated = false // DISTINCT takes longer, and an estimate is enough
		q := c.query(limit)
		counts[i] = "(SELECT COUNT(*) FROM (" + q.SQL + ") c" + strconv.Itoa(i) + ")"
		args = append(args, q.Args...)
	}
	found, err := engine.QueryRow(ctx, f.pool, "SELECT "+strings.Join(counts, ", "), args...)
	if err != nil {
		return 0, 0, err
	}
	for i := range found {
		if found[i].Int() < found[fewest].Int() {
			fewest = i
		}
	}
	return fewest, int(found[fewest].Int()), nil
}

// listUnindexed returns the candidates of the tags and the names that have no index, for a search among all projects.
func (s *pageSearch) listUnindexed() (all []candidates) {
	add := func(index, column, table string, where engine.Clause, child int) {
		if s.q.Admin && s.q.Owner == nil && !s.indexes[engine.TablePrefix+index] {
			all = append(all, candidates{column, table, engine.Conditions{{SQL: "deleted = 0"}, where}.Join(), false, child})
		}
	}
	for i, f := range s.children {
		if f.table == "image_tags" {
			add(f.index, "image_id", f.table, f.where, i)
		}
	}
	for _, e := range s.q.Equals {
		if e.Field == "name" && !e.Property {
			add("images_name", "id", "images", engine.EqualsAny("name", e.Values...), -1)
		}
	}
	return all
}

// readUnindexed makes one pass over the tags or the live images. A search in order would also read all deleted images,
// and the tags of each image. ok is false unless a filter has fewer than limit rows.
func (s *pageSearch) readUnindexed(ctx context.Context, limit int) (ids []string, ok bool, err error) {
	for _, c := range s.listUnindexed() {
		found, err := s.finder.queryIDs(ctx, c.query(limit))
		if err != nil || len(found) == 0 {
			return nil, true, err
		}
		if len(found) < limit {
			images := candidates{s.finder.pool.Dialect.RowKey(), "images", engine.EqualsAny("id", found...), false, c.child}
			ids, err = s.finder.queryIDs(ctx, s.candidatesQuery(images))
			return ids, true, err
		}
	}
	return nil, false, nil
}
