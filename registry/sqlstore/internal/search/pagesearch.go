package search

import (
	"context"
	"errors"
	"math"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"

	"github.com/go-sql-driver/mysql"
)

// MemberQuery returns a member of an image, or NotFound.
type MemberQuery func(ctx context.Context, q engine.Querier, imageID, project string) (image.Member, error)

// Finder finds the pages of image lists in one database.
type Finder struct {
	pool        *engine.Pool
	schema      *schema.Schema
	queryMember MemberQuery
	limits      searchLimits
}

// New returns the Finder of a database. queryMember decides whether a project may use a shared image as a marker.
func New(pool *engine.Pool, tables *schema.Schema, queryMember MemberQuery) *Finder {
	return &Finder{pool: pool, schema: tables, queryMember: queryMember, limits: defaultLimits}
}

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
	finder   *Finder
	q        registry.Query
	keys     []registry.SortKey
	filters  engine.Conditions // on the columns of images
	children []childFilter
	ranges   []engine.Clause // the images after the marker; each is a range of an index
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

// FindPage returns the ids of one page. The caller must have validated q.
func (f *Finder) FindPage(ctx context.Context, q registry.Query) ([]string, error) {
	ids, err := f.findPage(ctx, q)
	if isMissingIndex(err) { // dropped, or not yet created on this server of a cluster
		f.schema.ForbidIndexes()
		return f.findPage(ctx, q)
	}
	return ids, err
}

func (f *Finder) findPage(ctx context.Context, q registry.Query) ([]string, error) {
	s, err := f.newPageSearch(ctx, q)
	if err != nil || len(s.branches) == 0 {
		return nil, err
	}
	all := s.listCandidates()
	limit := scaleLimit(f.limits.candidates, q.Limit)
	fewest, n, err := f.findFewest(ctx, all, limit)
	switch {
	case err != nil || n == 0:
		return nil, err
	case n < limit:
		return f.queryIDs(ctx, s.candidatesQuery(all[fewest]))
	case !s.isFiltered():
		return f.queryIDs(ctx, s.orderedQuery(engine.Clause{}))
	}
	ids, ok, err := s.readUnindexed(ctx, f.limits.candidates)
	if !ok && err == nil {
		ids, ok, err = s.readInOrder(ctx)
	}
	if ok || err != nil {
		return ids, err
	}
	if fewest, n, err = f.findFewest(ctx, all, 50*limit); err != nil {
		return nil, err
	}
	if n < 50*limit {
		return f.queryIDs(ctx, s.candidatesQuery(all[fewest]))
	}
	return f.queryIDs(ctx, s.orderedQuery(engine.Clause{}))
}

func (f *Finder) newPageSearch(ctx context.Context, q registry.Query) (s *pageSearch, err error) {
	s = &pageSearch{finder: f, q: q, keys: q.SortKeys(), children: childFilters(q), ranges: []engine.Clause{{SQL: "1 = 1"}}}
	if s.filters, err = f.filterConditions(q); err != nil {
		return nil, err
	}
	if s.indexes, err = f.schema.UsableIndexes(ctx); err != nil {
		return nil, err
	}
	// Few images have both an owner and a tag, so a search in order would read all images.
	isRare := q.Admin && q.Owner != nil && len(q.Tags) > 0 && !s.indexes[engine.TablePrefix+byOwner]
	if s.keys[0].Field == "created_at" && !isRare {
		// This is always true, but with a range, MariaDB uses an index in the right order instead of combining two
		// others. A marker is such a range. SQLite would prefer a range with two ends to the index of the owner.
		s.ranges[0].SQL = "i.created_at >= '1000-01-01 00:00:00'"
	}
	if q.Marker != "" {
		s.ranges, err = f.rangesAfterMarker(ctx, q, s.keys)
		if err != nil {
			return nil, err
		}
	}
	s.branches = visibilityBranches(q)
	if s.isByID() {
		s.useOrderOfIDs()
	}
	return s, nil
}

func (s *pageSearch) isByID() bool { return s.keys[0].Field == "id" }

// useOrderOfIDs lets each page begin at its marker. The primary key is in the order of the ids, and in MySQL also each value
// of an index with one column. With an index of deleted, the engines would read all images for each page.
func (s *pageSearch) useOrderOfIDs() {
	for i, b := range s.branches {
		s.branches[i].SQL = strings.Replace(b.SQL, "i.deleted = 0", "COALESCE(i.deleted, 1) = 0", 1)
	}
	if s.q.Hidden {
		s.filters.Add("i.os_hidden = 1")
	}
}

// isFiltered reports whether a page may need more images than the first ones in order.
func (s *pageSearch) isFiltered() bool {
	q := s.q
	return len(q.Equals)+len(q.Ranges)+len(q.Times)+len(q.Tags) > 0 || q.Protected != nil || q.Hidden || q.Owner != nil
}

// force returns the hint to use an index, if it exists.
func (s *pageSearch) force(index string) string {
	if !s.indexes[engine.TablePrefix+index] {
		return ""
	}
	return s.finder.pool.Dialect.ForceIndex(engine.TablePrefix + index)
}

// conditions adds all filters except one in children. Those on children take the longest, so they are last.
func (s *pageSearch) conditions(except int, first ...engine.Clause) engine.Conditions {
	all := slices.Concat(first, s.filters)
	for i, f := range s.children {
		if i != except {
			all = append(all, f.condition())
		}
	}
	return all
}

// candidatesQuery returns the query that reads all candidates of a filter.
func (s *pageSearch) candidatesQuery(c candidates) engine.Clause {
	visible := make([]engine.Clause, len(s.branches))
	for i, b := range s.branches {
		visible[i] = b.Clause
	}
	where := s.conditions(c.child, engine.JoinOr(visible), engine.JoinOr(s.ranges))
	return s.mergePages([]engine.Clause{s.selectPage(c.join(), where)})
}

// readInOrder reads some images in the requested order. ok: they fill the page.
func (s *pageSearch) readInOrder(ctx context.Context) (ids []string, ok bool, err error) {
	for _, rows := range s.finder.limits.inOrder {
		end, more, err := s.findEnd(ctx, scaleLimit(rows, s.q.Limit))
		if err != nil || more && end.SQL == "" {
			return nil, false, err
		}
		ids, err := s.finder.queryIDs(ctx, s.orderedQuery(end))
		if err != nil || !more || len(ids) >= s.q.Limit {
			return ids, err == nil, err
		}
	}
	return nil, false, nil
}

// findEnd returns a condition that ends the list after about n images of a branch, or "" without an index. The result more is
// false if each branch is known to have fewer images.
func (s *pageSearch) findEnd(ctx context.Context, n int) (end engine.Clause, more bool, err error) {
	key := s.keys[0]
	var parts []string
	var args []any
	for _, b := range s.branches {
		x, ok := s.sortedIndex(b)
		if !ok && b.members == nil { // members are few
			return engine.Clause{}, true, nil
		}
		if !ok {
			continue
		}
		for _, r := range s.ranges {
			where := append(slices.Clone(x.where), r)
			if key.Field == "created_at" {
				where = append(where, s.finder.timeConditions("created_at", s.q.Times)...)
			}
			c := where.Join()
			parts = append(parts, "SELECT * FROM (SELECT "+key.Field+" AS k FROM images i"+s.force(x.name)+" WHERE "+c.SQL+" ORDER BY "+engine.OrderBy("i.", s.keys)+" LIMIT 1 OFFSET ?) b")
			args = append(append(args, c.Args...), n)
		}
	}
	if len(parts) == 0 {
		return engine.Clause{}, false, nil
	}
	first, operator := "MIN", "<="
	if key.Desc {
		first, operator = "MAX", ">="
	}
	var found int
	var value engine.Cell
	row := s.finder.pool.QueryRowContext(ctx, "SELECT COUNT(*), CAST("+first+"(k) AS CHAR) FROM ("+strings.Join(parts, " UNION ALL ")+") ends", args...)
	if err := row.Scan(&found, &value); err != nil || found == 0 || !value.Valid {
		return engine.Clause{}, found > 0, err
	}
	end = engine.CompareKey(key, operator, value)
	if !key.Desc && engine.IsNullable(key.Field) {
		end = engine.JoinOr([]engine.Clause{end, engine.IsNull(key)})
	}
	return end, true, nil
}

// sortedIndex contains images in the requested order.
type sortedIndex struct {
	name  string            // without engine.TablePrefix
	where engine.Conditions // selects the part of the index in this order
}

// sortedIndex returns the index that contains the images of a branch in the requested order.
func (s *pageSearch) sortedIndex(b branch) (x sortedIndex, ok bool) {
	x.name = b.index
	value := b.value
	if s.q.Owner != nil && b.members == nil {
		x.name, value = byOwner, *s.q.Owner
	}
	x.where.Add("i.deleted = 0")
	switch x.name {
	case byOwner:
		x.where = append(x.where, engine.EqualsAny("i.owner", value))
	case byVisibility:
		x.where = append(x.where, engine.EqualsAny("i.visibility", value))
	case "":
		return x, false
	}
	oneName := slices.IndexFunc(s.q.Equals, func(e registry.FieldFilter) bool { return !e.Property && e.Field == "name" && len(e.Values) == 1 })
	switch engine.OrderBy("", s.keys) {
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
		x.where = append(x.where, engine.EqualsAny("i.name", s.q.Equals[oneName].Values...))
	}
	return x, s.indexes[engine.TablePrefix+x.name]
}

// hasSortedIndexes reports whether all branches except that of the members have an index in the requested order.
func (s *pageSearch) hasSortedIndexes() bool {
	return !slices.ContainsFunc(s.branches, func(b branch) bool {
		_, ok := s.sortedIndex(b)
		return !ok && b.members == nil
	})
}

// orderedQuery returns the query that reads the images of each branch in order. end is an additional condition.
func (s *pageSearch) orderedQuery(end engine.Clause) engine.Clause {
	var pages []engine.Clause
	for _, b := range s.branches {
		for _, r := range s.ranges {
			first := []engine.Clause{b.Clause, r}
			if end.SQL != "" {
				first = append(first, end)
			}
			if b.members != nil {
				first[0].SQL, first[0].Args = isShared, nil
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
				key := s.finder.pool.Dialect.RowKey()
				from := engine.Clause{SQL: "images i" + s.force(x.name) + " CROSS JOIN images r ON r." + key + " = i." + key}
				for j := range where {
					where[j].SQL = readOthers(where[j].SQL, x.name)
				}
				pages = append(pages, s.selectPage(from, where))
			default:
				pages = append(pages, s.selectPage(engine.Clause{SQL: "images i"}, where))
			}
		}
	}
	return s.mergePages(pages)
}

var imageColumn = regexp.MustCompile(`\bi\.\w+`)

// readOthers replaces the table i by r for columns that the index lacks. The condition contains no values.
func readOthers(condition, indexName string) string {
	n := slices.IndexFunc(schema.Indexes, func(x engine.Index) bool { return x.Name == engine.TablePrefix+indexName })
	columns := strings.Split(schema.Indexes[n].Columns, ", ")
	return imageColumn.ReplaceAllStringFunc(condition, func(name string) string {
		if slices.Contains(columns, name[2:]) {
			return name
		}
		return "r." + name[2:]
	})
}

// selectPage returns the query for the sort keys of the first images.
func (s *pageSearch) selectPage(from engine.Clause, where engine.Conditions) engine.Clause {
	columns := make([]string, len(s.keys))
	for i, key := range s.keys {
		columns[i] = "i." + key.Field + " AS " + key.Field
	}
	c := where.Join()
	return engine.Clause{
		SQL:  "SELECT " + s.finder.pool.Dialect.KeepOrder() + strings.Join(columns, ", ") + " FROM " + from.SQL + " WHERE " + c.SQL + " ORDER BY " + engine.OrderBy("i.", s.keys) + " LIMIT ?",
		Args: append(append(slices.Clone(from.Args), c.Args...), s.q.Limit),
	}
}

// mergePages merges several queries without duplicates. Each sorts and limits its rows itself, with its own index.
func (s *pageSearch) mergePages(pages []engine.Clause) engine.Clause {
	order := engine.OrderBy("", s.keys)
	if len(pages) == 1 {
		return engine.Clause{SQL: "SELECT id FROM (" + pages[0].SQL + ") page ORDER BY " + order, Args: pages[0].Args}
	}
	all := engine.JoinClauses(pages, ") b UNION SELECT * FROM (")
	return engine.Clause{SQL: "SELECT id FROM (SELECT * FROM (" + all.SQL + ") b) page ORDER BY " + order + " LIMIT ?", Args: append(all.Args, s.q.Limit)}
}

func (f *Finder) queryIDs(ctx context.Context, query engine.Clause) ([]string, error) {
	return engine.QueryStrings(ctx, f.pool, query.SQL, query.Args...)
}

// isMissingIndex reports whether a query failed because FORCE INDEX named an index that does not exist.
func isMissingIndex(err error) bool {
	var e *mysql.MySQLError
	return errors.As(err, &e) && e.Number == 1176
}
