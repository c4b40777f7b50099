package sqlstore

import (
	"context"
	"math"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry"
)

// pageSearch finds the ids of one page. It has two ways:
//
//   - Read all candidates of a filter, and sort them. This is good for rare values.
//   - Read the images in the requested order of an index, until the page is full. This is good for
//     common values.
//
// The planners of the databases don't know how common a value is, and choose the wrong way. So a
// search counts the candidates first, and then reads a limited number of images in order. A page
// takes long only if each filter has many candidates, and almost none of the first images matches.
type pageSearch struct {
	db       *DB
	q        registry.Query
	keys     []registry.SortKey
	filters  conditions // on the columns of images
	children []childFilter
	ranges   []clause // the images after the marker; each is a range of an index
	branches []branch
	indexes  map[string]bool // Glimpse's indexes that exist
}

// searchLimits are the limits for a page with defaultPage images.
type searchLimits struct {
	// candidates is the number of images from which a filter is too common. Sorting them then takes as long as a
	// search in order, in a database with a million images.
	candidates int
	// inOrder is the number of images that a search reads in order: a few for common values, then more.
	inOrder [2]int
}

const defaultPage = 25

var defaultLimits = searchLimits{candidates: 4000, inOrder: [2]int{1000, 10_000}}

// scaleLimit returns the limit for another page size. A search in order for n times as many images takes n times as
// long. Both ways take the same time with √n times as many candidates and images in order.
func scaleLimit(limit, page int) int {
	return max(1, int(float64(limit)*math.Sqrt(float64(page)/defaultPage)))
}

// findPage returns the ids of one page.
func (db *DB) findPage(ctx context.Context, q registry.Query) ([]string, error) {
	s, err := db.newPageSearch(ctx, q)
	if err != nil || len(s.branches) == 0 {
		return nil, err
	}
	all := s.listCandidates()
	limit := scaleLimit(db.limits.candidates, q.Limit)
	fewest, n, err := db.findFewest(ctx, all, limit)
	switch {
	case err != nil || n == 0:
		return nil, err
	case n < limit:
		return db.queryIDs(ctx, s.candidatesQuery(all[fewest]))
	case !s.isFiltered():
		return db.queryIDs(ctx, s.orderedQuery(clause{}))
	}
	ids, ok, err := s.readInOrder(ctx)
	if ok || err != nil {
		return ids, err
	}
	if fewest, n, err = db.findFewest(ctx, all, 50*limit); err != nil {
		return nil, err
	}
	if n < 50*limit {
		return db.queryIDs(ctx, s.candidatesQuery(all[fewest]))
	}
	return db.queryIDs(ctx, s.orderedQuery(clause{}))
}

func (db *DB) newPageSearch(ctx context.Context, q registry.Query) (s *pageSearch, err error) {
	s = &pageSearch{db: db, q: q, keys: q.SortKeys(), children: childFilters(q), ranges: []clause{{sql: "1 = 1"}}}
	if s.filters, err = db.filterConditions(q); err != nil {
		return nil, err
	}
	if s.keys[0].Field == "created_at" {
		// This is always true, but with a range, MariaDB uses an index in the right order instead of combining two
		// others. A marker is such a range. SQLite would prefer a range with two ends to the index of the owner.
		s.ranges[0].sql = "i.created_at >= '1000-01-01 00:00:00'"
	}
	if q.Marker != "" {
		if s.ranges, err = db.rangesAfterMarker(ctx, q, s.keys); err != nil {
			return nil, err
		}
	}
	s.branches = visibilityBranches(q)
	if s.isByID() {
		s.useOrderOfIDs()
	}
	s.indexes, err = db.usableIndexes(ctx)
	return s, err
}

func (s *pageSearch) isByID() bool { return s.keys[0].Field == "id" }

// useOrderOfIDs lets each page begin at its marker. The primary key is in the order of the ids, and in MySQL also each value
// of an index with one column. With an index of deleted, the engines would read all images for each page.
func (s *pageSearch) useOrderOfIDs() {
	for i, b := range s.branches {
		s.branches[i].sql = strings.Replace(b.sql, "i.deleted = 0", "COALESCE(i.deleted, 1) = 0", 1)
	}
	if s.q.Hidden {
		s.filters.add("i.os_hidden = 1")
	}
}

// isFiltered reports whether a page may need more images than the first ones in order.
func (s *pageSearch) isFiltered() bool {
	q := s.q
	return len(q.Equals)+len(q.Ranges)+len(q.Times)+len(q.Tags) > 0 || q.Protected != nil || q.Hidden || q.Owner != nil
}

// force returns the hint to use an index, if it exists.
func (s *pageSearch) force(index string) string {
	if !s.indexes[tablePrefix+index] {
		return ""
	}
	return s.db.dialect.forceIndex(tablePrefix + index)
}

// conditions adds all filters except one in children. Those on children take the longest, so they are last.
func (s *pageSearch) conditions(except int, first ...clause) conditions {
	all := slices.Concat(first, s.filters)
	for i, f := range s.children {
		if i != except {
			all = append(all, f.condition())
		}
	}
	return all
}

// candidatesQuery returns the query that reads all candidates of a filter.
func (s *pageSearch) candidatesQuery(c candidates) clause {
	visible := make([]clause, len(s.branches))
	for i, b := range s.branches {
		visible[i] = b.clause
	}
	where := s.conditions(c.child, joinOr(visible), joinOr(s.ranges))
	return s.mergePages([]clause{s.selectPage(c.join(), where)})
}

// readInOrder reads some images in the requested order. ok: they fill the page.
func (s *pageSearch) readInOrder(ctx context.Context) (ids []string, ok bool, err error) {
	for _, rows := range s.db.limits.inOrder {
		end, more, err := s.findEnd(ctx, scaleLimit(rows, s.q.Limit))
		if err != nil || more && end.sql == "" {
			return nil, false, err
		}
		ids, err := s.db.queryIDs(ctx, s.orderedQuery(end))
		if err != nil || !more || len(ids) >= s.q.Limit {
			return ids, err == nil, err
		}
	}
	return nil, false, nil
}

// findEnd returns a condition that ends the list after about n images of a branch, or "" without an index. The result more is
// false if each branch is known to have fewer images.
func (s *pageSearch) findEnd(ctx context.Context, n int) (end clause, more bool, err error) {
	key := s.keys[0]
	var parts []string
	var args []any
	for _, b := range s.branches {
		x, ok := s.sortedIndex(b)
		if !ok && b.members == nil { // members are few
			return clause{}, true, nil
		}
		if !ok {
			continue
		}
		for _, r := range s.ranges {
			where := append(slices.Clone(x.where), r)
			if key.Field == "created_at" {
				where = append(where, s.db.timeConditions("created_at", s.q.Times)...)
			}
			c := where.join()
			parts = append(parts, "SELECT * FROM (SELECT "+key.Field+" AS k FROM images i"+s.force(x.name)+" WHERE "+c.sql+" ORDER BY "+orderBy("i.", s.keys)+" LIMIT 1 OFFSET ?) b")
			args = append(append(args, c.args...), n)
		}
	}
	if len(parts) == 0 {
		return clause{}, false, nil
	}
	first, operator := "MIN", "<="
	if key.Desc {
		first, operator = "MAX", ">="
	}
	var found int
	var value cell
	row := s.db.pool.QueryRowContext(ctx, "SELECT COUNT(*), CAST("+first+"(k) AS CHAR) FROM ("+strings.Join(parts, " UNION ALL ")+") ends", args...)
	if err := row.Scan(&found, &value); err != nil || found == 0 || !value.Valid {
		return clause{}, found > 0, err
	}
	end = compareKey(key, operator, value)
	if !key.Desc && isNullable(key.Field) {
		end = joinOr([]clause{end, isNull(key)})
	}
	return end, true, nil
}

// sortedIndex contains images in the requested order.
type sortedIndex struct {
	name  string     // without tablePrefix
	where conditions // selects the part of the index in this order
}

// sortedIndex returns the index that contains the images of a branch in the requested order.
func (s *pageSearch) sortedIndex(b branch) (x sortedIndex, ok bool) {
	x.name = b.index
	value := b.value
	if s.q.Owner != nil && b.members == nil {
		x.name, value = byOwner, *s.q.Owner
	}
	x.where.add("i.deleted = 0")
	switch x.name {
	case byOwner:
		x.where = append(x.where, equalsAny("i.owner", value))
	case byVisibility:
		x.where = append(x.where, equalsAny("i.visibility", value))
	case "":
		return x, false
	}
	oneName := slices.IndexFunc(s.q.Equals, func(e registry.FieldFilter) bool { return !e.Property && e.Field == "name" && len(e.Values) == 1 })
	switch orderBy("", s.keys) {
	case "created_at, id", "created_at DESC, id DESC":
		if oneName >= 0 {
			x.name += "_name"
		} else if x.name == byAll {
			x.name += "_created"
		}
	case "name, created_at, id", "name DESC, created_at DESC, id DESC":
		x.name += "_name"
	case "size, created_at, id", "size DESC, created_at DESC, id DESC", "updated_at, created_at, id", "updated_at DESC, created_at DESC, id DESC":
		if x.name != byAll {
			return x, false
		}
		x.name += "_" + s.keys[0].Field
	default:
		return x, false
	}
	if oneName >= 0 && strings.HasSuffix(x.name, "_name") {
		x.where = append(x.where, equalsAny("i.name", s.q.Equals[oneName].Values...))
	}
	return x, s.indexes[tablePrefix+x.name]
}

// hasSortedIndexes reports whether all branches except that of the members have an index in the requested order.
func (s *pageSearch) hasSortedIndexes() bool {
	return !slices.ContainsFunc(s.branches, func(b branch) bool {
		_, ok := s.sortedIndex(b)
		return !ok && b.members == nil
	})
}

// orderedQuery returns the query that reads the images of each branch in order. end is an additional condition.
func (s *pageSearch) orderedQuery(end clause) clause {
	var pages []clause
	for _, b := range s.branches {
		for _, r := range s.ranges {
			first := []clause{b.clause, r}
			if end.sql != "" {
				first = append(first, end)
			}
			if b.members != nil {
				first[0].sql, first[0].args = isShared, nil
			}
			where := s.conditions(-1, first...)
			x, ok := s.sortedIndex(b)
			switch {
			case b.members != nil:
				shared := *b.members
				shared.table += s.force("members_member")
				pages = append(pages, s.selectPage(shared.join(), where))
			case ok:
				// The database reads the other columns from r, and only if the columns and filters of i match.
				key := s.db.dialect.rowKey()
				from := clause{sql: "images i" + s.force(x.name) + " CROSS JOIN images r ON r." + key + " = i." + key}
				for j := range where {
					where[j].sql = readOthers(where[j].sql, x.name)
				}
				pages = append(pages, s.selectPage(from, where))
			default:
				pages = append(pages, s.selectPage(clause{sql: "images i"}, where))
			}
		}
	}
	return s.mergePages(pages)
}

var imageColumn = regexp.MustCompile(`\bi\.\w+`)

// readOthers replaces the table i by r for columns that the index lacks. The condition contains no values.
func readOthers(condition, indexName string) string {
	n := slices.IndexFunc(indexes, func(x index) bool { return x.name == tablePrefix+indexName })
	columns := strings.Split(indexes[n].columns, ", ")
	return imageColumn.ReplaceAllStringFunc(condition, func(name string) string {
		if slices.Contains(columns, name[2:]) {
			return name
		}
		return "r." + name[2:]
	})
}

// selectPage returns the query for the sort keys of the first images.
func (s *pageSearch) selectPage(from clause, where conditions) clause {
	columns := make([]string, len(s.keys))
	for i, key := range s.keys {
		columns[i] = "i." + key.Field + " AS " + key.Field
	}
	c := where.join()
	return clause{
		"SELECT " + s.db.dialect.keepOrder() + strings.Join(columns, ", ") + " FROM " + from.sql + " WHERE " + c.sql + " ORDER BY " + orderBy("i.", s.keys) + " LIMIT ?",
		append(append(slices.Clone(from.args), c.args...), s.q.Limit),
	}
}

// mergePages merges several queries without duplicates. Each sorts and limits its rows itself, with its own index.
func (s *pageSearch) mergePages(pages []clause) clause {
	order := orderBy("", s.keys)
	if len(pages) == 1 {
		return clause{"SELECT id FROM (" + pages[0].sql + ") page ORDER BY " + order, pages[0].args}
	}
	all := joinClauses(pages, ") b UNION SELECT * FROM (")
	return clause{"SELECT id FROM (SELECT * FROM (" + all.sql + ") b) page ORDER BY " + order + " LIMIT ?", append(all.args, s.q.Limit)}
}

func orderBy(table string, keys []registry.SortKey) string {
	terms := make([]string, len(keys))
	for i, key := range keys {
		terms[i] = table + key.Field
		if key.Desc {
			terms[i] += " DESC"
		}
	}
	return strings.Join(terms, ", ")
}
