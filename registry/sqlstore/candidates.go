package sqlstore

import (
	"context"
	"math"
	"strconv"
	"strings"

	"glimpse/registry"
)

// candidates are the images that match one filter. An index finds them, in no useful order.
type candidates struct {
	column   string // identifies the image
	table    string // with a hint to use the index
	where    clause
	repeated bool // an image can have several rows
	child    int  // index in pageSearch.children; -1: a filter on images
}

// query returns the column of at most n images.
func (c candidates) query(n int) clause {
	distinct := ""
	if c.repeated {
		distinct = "DISTINCT "
	}
	return clause{"SELECT " + distinct + c.column + " AS id FROM " + c.table + " WHERE " + c.where.sql + " LIMIT " + strconv.Itoa(n), c.where.args}
}

// join returns the rows i of all candidates. CROSS JOIN in SQLite, keepOrder in MySQL and the LIMIT make the engine
// read them first.
func (c candidates) join() clause {
	q := c.query(math.MaxInt64)
	key := c.column
	if key == "image_id" {
		key = "id"
	}
	return clause{"(" + q.sql + ") c CROSS JOIN images i ON i." + key + " = c.id", q.args}
}

// listCandidates returns the candidates of each filter that has an index.
func (s *pageSearch) listCandidates() []candidates {
	var all []candidates
	// The candidates may contain deleted images if only Glance has an index.
	images := func(index string, where clause) {
		table := "images"
		if index != "" {
			where.sql = "deleted = 0 AND " + where.sql
			table += s.force(index)
		}
		if index == "" || s.indexes[tablePrefix+index] {
			all = append(all, candidates{s.db.dialect.rowKey(), table, where, false, -1})
		}
	}
	for i, f := range s.children {
		if s.indexes[tablePrefix+f.index] {
			all = append(all, candidates{"image_id", f.table + s.force(f.index), clause{"deleted = 0 AND " + f.where.sql, f.where.args}, f.repeated, i})
		}
	}
	for _, e := range s.q.Equals {
		if e.Property {
			continue
		}
		value := equalsAny(e.Field, e.Values...)
		switch e.Field {
		case "name", "status", "disk_format":
			images("images_"+e.Field, value)
		case "id", "checksum", "os_hash_value":
			images("", value)
		case "size":
			if number, err := numberCondition(e); err == nil {
				images("images_size", clause{strings.ReplaceAll(number.sql, "i.", ""), number.args})
			}
		}
	}
	if s.q.Hidden && !s.isByID() { // by id, these images are a range of their index
		images("", clause{sql: "os_hidden = 1"})
	}
	if s.q.Protected != nil {
		images("images_protected", clause{"protected = ?", []any{*s.q.Protected}})
	}
	if s.q.Owner != nil {
		images("images_owner", equalsAny("owner", *s.q.Owner))
	}
	for _, r := range s.q.Ranges {
		if within := rangeConditions("size", r); r.Field == "size" && len(within) > 0 {
			images("images_size", within.join())
		}
	}
	for _, field := range []string{"created_at", "updated_at"} {
		if field == s.keys[0].Field && s.hasSortedIndexes() {
			continue // these images are a range of the index with the requested order
		}
		if within := s.db.timeConditions(field, s.q.Times); len(within) > 0 {
			images("", within.join())
		}
	}
	return all
}

func rangeConditions(column string, r registry.RangeFilter) (c conditions) {
	if r.Min != nil {
		c.add(column+" >= ?", *r.Min)
	}
	if r.Max != nil {
		c.add(column+" <= ?", *r.Max)
	}
	return c
}

// timeConditions returns the filters that limit a time to a range of its index.
func (db *DB) timeConditions(field string, filters []registry.TimeFilter) (c conditions) {
	for _, t := range filters {
		if t.Field == field && t.Op != "neq" {
			c.add(field+" "+operators[t.Op]+" ?", db.dialect.formatTime(t.At))
		}
	}
	return c
}

// findFewest counts each filter's candidates up to limit. It returns the smallest number, and its index in all.
func (db *DB) findFewest(ctx context.Context, all []candidates, limit int) (fewest, n int, err error) {
	if len(all) == 0 {
		return 0, limit, nil
	}
	counts := make([]string, len(all))
	var args []any
	for i, c := range all {
		c.repeated = false // DISTINCT takes longer, and an estimate is enough
		q := c.query(limit)
		counts[i] = "(SELECT COUNT(*) FROM (" + q.sql + ") c" + strconv.Itoa(i) + ")"
		args = append(args, q.args...)
	}
	found, err := queryRow(ctx, db.pool, "SELECT "+strings.Join(counts, ", "), args...)
	if err != nil {
		return 0, 0, err
	}
	for i := range found {
		if found[i].int() < found[fewest].int() {
			fewest = i
		}
	}
	return fewest, int(found[fewest].int()), nil
}
