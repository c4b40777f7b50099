package search

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/dbtest"
	"glimpse/registry/sqlstore/internal/engine"
	"glimpse/registry/sqlstore/internal/schema"
)

// listedImage is a row of the table images with its children.
type listedImage struct {
	id, status, visibility, format string
	name, owner                    *string
	size                           *int64
	created, updated               time.Time
	hidden, protected, deleted     bool
	tags                           []string
	properties, members            map[string]string
}

var listStart = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// pick returns one of the values.
func pick[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

func newListedImages(r *rand.Rand, n int) []listedImage {
	all := make([]listedImage, n)
	for i := range all {
		m := listedImage{
			id: fmt.Sprintf("%08x-%d", r.Uint32(), i), status: pick(r, "active", "active", "active", "active", "queued", "killed"),
			visibility: pick(r, "public", "private", "shared", "shared", "community"), format: pick(r, "raw", "qcow2", "qcow2", "qcow2"),
			created: listStart.Add(time.Duration(r.IntN(n/2)) * time.Second), hidden: r.IntN(10) == 0, protected: r.IntN(5) == 0, deleted: r.IntN(8) == 0,
			properties: map[string]string{"os": pick(r, "linux", "linux", "bsd")}, members: map[string]string{},
		}
		m.updated = m.created.Add(time.Duration(r.IntN(n)) * time.Second)
		if r.IntN(6) > 0 {
			m.name = new(pick(r, "a", "a", "b", "c", fmt.Sprint("d", i)))
		}
		if r.IntN(20) > 0 {
			m.owner = new(pick(r, "p1", "p1", "p1", "p2", "p3"))
		}
		if r.IntN(4) > 0 {
			m.size = new(int64(r.IntN(10)))
		}
		for _, tag := range []string{"x", "x", "y", "z", "z"} { // the same tag may occur twice
			if r.IntN(3) == 0 {
				m.tags = append(m.tags, tag)
			}
		}
		for _, p := range []string{"p1", "p2", "p4"} {
			if r.IntN(4) == 0 {
				m.members[p] = pick(r, "accepted", "accepted", "pending", "rejected")
			}
		}
		all[i] = m
	}
	return all
}

func insertListedImages(t *testing.T, finder *Finder, all []listedImage) {
	t.Helper()
	tx, err := finder.pool.BeginTx(t.Context(), nil)
	testkit.Must(t, err)
	insert := func(table, columns string, args ...any) {
		if _, err := tx.Exec("INSERT INTO "+table+" ("+columns+") VALUES ("+engine.Placeholders(len(args))+")", args...); err != nil {
			t.Fatal(err)
		}
	}
	for _, m := range all {
		created := finder.pool.Dialect.FormatTime(m.created)
		insert("images", "id, name, owner, status, visibility, disk_format, size, created_at, updated_at, os_hidden, protected, deleted, min_disk, min_ram",
			m.id, m.name, m.owner, m.status, m.visibility, m.format, m.size, created, finder.pool.Dialect.FormatTime(m.updated), m.hidden, m.protected, m.deleted, 0, 0)
		for _, tag := range m.tags {
			insert("image_tags", "image_id, value, created_at, deleted", m.id, tag, created, false)
		}
		insert("image_tags", "image_id, value, created_at, deleted", m.id, "y", created, true)
		for name, value := range m.properties {
			insert("image_properties", "image_id, name, value, created_at, deleted", m.id, name, value, created, false)
		}
		for p, status := range m.members {
			insert("image_members", "image_id, member, status, can_share, created_at, deleted", m.id, p, status, 0, created, false)
		}
	}
	testkit.Must(t, tx.Commit())
}

// isListed is the simple definition of what List returns.
func (m listedImage) isListed(q registry.Query) bool {
	own := m.owner != nil && *m.owner == q.Project
	status, member := m.members[q.Project]
	wanted := cmp.Or(string(q.MemberStatus), "accepted")
	shared := m.visibility == "shared" && member && (wanted == "all" || wanted == status)
	visible := own || shared || m.visibility == "public" || m.visibility == "community" && q.Visibility != ""
	if q.Admin {
		visible = q.Visibility != "" || m.visibility != "community" || own
	}
	if m.deleted || m.status == "killed" || m.hidden != q.Hidden || !visible || q.Visibility != "" && q.Visibility != "all" && q.Visibility != m.visibility {
		return false
	}
	if q.Owner != nil && (m.owner == nil || *m.owner != *q.Owner) || q.Protected != nil && m.protected != *q.Protected {
		return false
	}
	for _, e := range q.Equals {
		value := map[string]string{"id": m.id, "status": m.status, "disk_format": m.format, "os": m.properties["os"]}[e.Field]
		switch {
		case e.Field == "name" && m.name != nil:
			value = *m.name
		case e.Field == "size" && m.size != nil:
			value = fmt.Sprint(*m.size)
		}
		if !slices.Contains(e.Values, value) {
			return false
		}
	}
	for _, r := range q.Ranges {
		if m.size == nil || r.Min != nil && *m.size < *r.Min || r.Max != nil && *m.size > *r.Max {
			return false
		}
	}
	for _, f := range q.Times {
		order := map[string]time.Time{"created_at": m.created, "updated_at": m.updated}[f.Field].Compare(f.At)
		if !map[string]bool{"gt": order > 0, "gte": order >= 0, "eq": order == 0, "neq": order != 0, "lt": order < 0, "lte": order <= 0}[f.Op] {
			return false
		}
	}
	return !slices.ContainsFunc(q.Tags, func(tag string) bool { return !slices.Contains(m.tags, tag) })
}

// compareListed compares two images by a sort key.
func compareListed(key string, a, b listedImage) int {
	switch key {
	case "name":
		return comparePointers(a.name, b.name)
	case "size":
		return comparePointers(a.size, b.size)
	case "created_at":
		return a.created.Compare(b.created)
	case "updated_at":
		return a.updated.Compare(b.updated)
	case "status":
		return cmp.Compare(a.status, b.status)
	case "disk_format":
		return cmp.Compare(a.format, b.format)
	}
	return cmp.Compare(a.id, b.id)
}

func comparePointers[T cmp.Ordered](a, b *T) int {
	switch {
	case a == nil && b == nil:
		return 0
	case a == nil:
		return -1
	case b == nil:
		return 1
	}
	return cmp.Compare(*a, *b)
}

// listSimply returns the ids of all images in the list.
func listSimply(all []listedImage, q registry.Query) (ids []string) {
	var found []listedImage
	for _, m := range all {
		if m.isListed(q) {
			found = append(found, m)
		}
	}
	slices.SortFunc(found, func(a, b listedImage) int {
		for _, key := range q.SortKeys() {
			if order := compareListed(key.Field, a, b); order != 0 && key.Desc {
				return -order
			} else if order != 0 {
				return order
			}
		}
		return 0
	})
	for _, m := range found {
		ids = append(ids, m.id)
	}
	return ids
}

// listFilters add one filter to a query.
var listFilters = []func(r *rand.Rand, all []listedImage, q *registry.Query){
	func(*rand.Rand, []listedImage, *registry.Query) {},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) { q.Owner = new(pick(r, "p1", "p2", "p5")) },
	func(r *rand.Rand, _ []listedImage, q *registry.Query) { q.Protected = new(r.IntN(2) == 0) },
	func(_ *rand.Rand, _ []listedImage, q *registry.Query) { q.Hidden = true },
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		q.Tags = append(q.Tags, pick(r, []string{"x"}, []string{"y", "z"}, []string{"none"})...)
	},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		addEquals(q, "os", pick(r, "linux", "bsd", "none"))
	},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		addEquals(q, "name", pick(r, "a", "b", "none"))
	},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) { addEquals(q, "name", "a", "c") },
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		addEquals(q, "status", pick(r, "active", "queued", "killed"))
	},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		addEquals(q, "disk_format", pick(r, "raw", "qcow2"))
	},
	func(r *rand.Rand, all []listedImage, q *registry.Query) {
		addEquals(q, "id", pick(r, all...).id, pick(r, all...).id, pick(r, all...).id)
	},
	func(r *rand.Rand, _ []listedImage, q *registry.Query) { addEquals(q, "size", fmt.Sprint(r.IntN(10))) },
	func(r *rand.Rand, _ []listedImage, q *registry.Query) {
		q.Ranges = append(q.Ranges, registry.RangeFilter{Field: "size", Min: new(int64(r.IntN(5)))}, registry.RangeFilter{Field: "size", Max: new(int64(9 - r.IntN(5)))})
	},
	func(r *rand.Rand, all []listedImage, q *registry.Query) {
		m := pick(r, all...)
		for _, op := range pick(r, []string{"gt"}, []string{"lte"}, []string{"eq"}, []string{"neq"}, []string{"gte", "neq"}, []string{"lt"}) {
			q.Times = append(q.Times, pick(r, registry.TimeFilter{Field: "created_at", Op: op, At: m.created}, registry.TimeFilter{Field: "updated_at", Op: op, At: m.updated}))
		}
	},
}

func addEquals(q *registry.Query, field string, values ...string) {
	q.Equals = append(q.Equals, registry.FieldFilter{Field: field, Property: field == "os", Values: values})
}

var listOrders = []string{"", "created_at", "-created_at", "name", "-name", "size", "-size", "updated_at", "-status", "id", "-disk_format", "name -size", "-created_at name", "-name -created_at -id"}

func parseOrder(text string) (keys []registry.SortKey) {
	for key := range strings.FieldsSeq(text) {
		name, desc := strings.CutPrefix(key, "-")
		keys = append(keys, registry.SortKey{Field: name, Desc: desc})
	}
	return keys
}

// List chooses between several queries. All of them must return the same page as a simple filter
// in every order, with and without Glimpse's indexes.
func TestEveryListMatchesSimpleFilter(t *testing.T) {
	dbtest.RunOnEngines(t, func(t *testing.T, url string) {
		r := rand.New(rand.NewPCG(1, 2))
		finder := openFinder(t, url)
		all := newListedImages(r, 300)
		insertListedImages(t, finder, all)
		// The limits lead to candidates, a search in order that ends early, and a complete search.
		limits := []searchLimits{defaultLimits, {candidates: 1, inOrder: [2]int{20, 1000}}, {candidates: 1, inOrder: [2]int{100, 200}}, {candidates: 2, inOrder: [2]int{5, 10}}, {candidates: 250, inOrder: [2]int{1, 2}}}
		check := func(indexed bool) {
			for _, order := range listOrders {
				for i, addFilter := range listFilters {
					q := registry.Query{
						Sort: parseOrder(order), Project: pick(r, "p1", "p2", "p3", "p4", ""), Admin: r.IntN(3) == 0, Limit: pick(r, 1, 5, 30, 1000),
						Visibility: pick(r, "", "", "", "all", "public", "private", "shared", "community"), MemberStatus: pick[image.MemberStatus](r, "", "", "all", "pending", "rejected"),
					}
					addFilter(r, all, &q)
					if r.IntN(2) == 0 {
						pick(r, listFilters...)(r, all, &q)
					}
					finder.limits = pick(r, limits...)
					want := listSimply(all, q)
					if len(want) > 0 && r.IntN(2) == 0 {
						marker := r.IntN(len(want))
						q.Marker, want = want[marker], want[marker+1:]
					}
					want = want[:min(len(want), q.Limit)]
					ids, err := finder.FindPage(t.Context(), q)
					if err != nil || !slices.Equal(ids, want) {
						t.Fatalf("order %q, filter %d, indexed %v, limits %v, %+v:\n got %v\nwant %v\n%v", order, i, indexed, finder.limits, q, ids, want, err)
					}
				}
			}
		}
		check(true)
		for _, x := range schema.Indexes {
			if _, err := finder.pool.Exec(finder.pool.Dialect.DropIndex(x.Table, x.Name)); err != nil {
				t.Fatal(err)
			}
		}
		finder = openFinder(t, url) // knows that the indexes are gone
		check(false)
	})
}
