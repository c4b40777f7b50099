package search

import (
	"strconv"

	"glimpse/registry"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/internal/engine"
)

var operators = map[string]string{"gt": ">", "gte": ">=", "eq": "=", "neq": "<>", "lt": "<", "lte": "<="}

// filterConditions returns the conditions on the columns of images. Query.Validate has checked the field
// names, so they are safe in SQL.
//
// The engines must use the index with the right order. COALESCE hides columns with other indexes
// from them.
func (f *Finder) filterConditions(q registry.Query) (engine.Conditions, error) {
	var c engine.Conditions
	c.Add("COALESCE(i.os_hidden, 0) = ? AND COALESCE(i.status, '') <> 'killed'", q.Hidden)
	if q.Owner != nil {
		c = append(c, engine.EqualsAny("i.owner", *q.Owner))
	}
	if q.Protected != nil {
		c.Add("i.protected = ?", *q.Protected)
	}
	for _, e := range q.Equals {
		if e.Property {
			continue // see childFilters
		}
		one, err := fieldCondition(e)
		if err != nil {
			return nil, err
		}
		c = append(c, one)
	}
	for _, r := range q.Ranges {
		c = append(c, rangeConditions("i."+r.Field, r)...)
	}
	for _, t := range q.Times {
		c.Add("i."+t.Field+" "+operators[t.Op]+" ?", f.pool.Dialect.FormatTime(t.At))
	}
	return c, nil
}

// childFilter is a filter on the tags or properties of an image.
type childFilter struct {
	table, index string
	where        engine.Clause
	repeated     bool // an image can have several such rows
}

func childFilters(q registry.Query) (all []childFilter) {
	for _, e := range q.Equals {
		if e.Property {
			where := engine.Conditions{engine.EqualsAny("name", e.Field), engine.EqualsAny("value", e.Values...)}
			//mutate:false registry/sqlstore.TestConformance/mariadb/list/filters
			if q.ExactNames {
				where.Add("HEX(name) = HEX(?)", e.Field)
			}
			all = append(all, childFilter{"image_properties", "properties_value", where.Join(), false})
		}
	}
	for _, tag := range q.Tags { // Glance can add a tag twice
		all = append(all, childFilter{"image_tags", "tags_value", engine.EqualsAny("value", tag), true})
	}
	return all
}

// condition selects the images i. With EXISTS instead of COUNT(*), MariaDB would read all with a tag or property
// first.
func (f childFilter) condition() engine.Clause {
	return engine.Clause{SQL: "(SELECT COUNT(*) FROM " + f.table + " WHERE image_id = i.id AND deleted = 0 AND " + f.where.SQL + ") > 0", Args: f.where.Args}
}

func fieldCondition(e registry.FieldFilter) (engine.Clause, error) {
	switch e.Field {
	case "status":
		return engine.EqualsAny("COALESCE(i.status, '')", e.Values...), nil
	case "size", "virtual_size", "min_disk", "min_ram":
		return numberCondition(e)
	}
	return engine.EqualsAny("i."+e.Field, e.Values...), nil
}

func numberCondition(e registry.FieldFilter) (engine.Clause, error) {
	c := engine.Clause{SQL: "1 = 0"}
	for _, v := range e.Values {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil {
			return engine.Clause{}, image.Errorf(image.Invalid, "Unable to filter %s by the non-numeric value %q.", e.Field, v)
		}
		c.Args = append(c.Args, n)
	}
	if len(c.Args) > 0 {
		c.SQL = "i." + e.Field + " IN (" + engine.Placeholders(len(c.Args)) + ")"
	}
	return c, nil
}

// branch is a condition on the images.
type branch struct {
	engine.Clause
	index   string      // start of the name of an index that contains its columns; "" if it has none
	value   string      // value of the first column of this index
	members *candidates // contains all images of the branch; nil if the branch has an index
}

// Starts of the names in schema.Indexes.
const (
	byAll        = "images"
	byOwner      = "images_owner"
	byVisibility = "images_visibility"
)

// visibilityBranches returns a condition for each rule that makes images visible to the caller. An admin has a single
// one. An empty project owns no images and is a member of none.
func visibilityBranches(q registry.Query) []branch {
	if registry.CheckText("Project", q.Project, 255) != nil {
		q.Project = ""
	}
	if q.Admin {
		return []branch{adminBranch(q)}
	}
	var all []branch
	add := func(index, value, sql string, args ...any) {
		all = append(all, branch{Clause: notDeleted(engine.Clause{SQL: sql, Args: args}), index: index, value: value})
	}
	wants := func(v image.Visibility) bool {
		return q.Visibility == "" || q.Visibility == "all" || q.Visibility == string(v)
	}
	if q.Project != "" {
		switch q.Visibility {
		case "", "all":
			add(byOwner, q.Project, "i.owner = ?", q.Project)
		case string(image.Private), string(image.Shared):
			add(byOwner, q.Project, "i.owner = ? AND COALESCE(i.visibility, '') = ?", q.Project, q.Visibility)
		}
		if wants(image.Shared) {
			all = append(all, sharedBranch(q))
		}
	}
	if wants(image.Public) {
		add(byVisibility, string(image.Public), "i.visibility = 'public'")
	}
	if q.Visibility == "all" || q.Visibility == string(image.Community) {
		add(byVisibility, string(image.Community), "i.visibility = 'community'")
	}
	return all
}

// notDeleted excludes deleted images. Every index for sorted lists contains this column.
func notDeleted(c engine.Clause) engine.Clause {
	return engine.Clause{SQL: c.SQL + " AND i.deleted = 0", Args: c.Args}
}

func adminBranch(q registry.Query) branch {
	all := func(sql string, args ...any) branch {
		return branch{Clause: notDeleted(engine.Clause{SQL: sql, Args: args}), index: byAll}
	}
	switch q.Visibility {
	case "all":
		return all("1 = 1")
	case "":
		if q.Project == "" {
			return all("COALESCE(i.visibility, '') <> 'community'")
		}
		return all("(COALESCE(i.visibility, '') <> 'community' OR COALESCE(i.owner, '') = ?)", q.Project)
	}
	return branch{Clause: notDeleted(engine.Clause{SQL: "i.visibility = ?", Args: []any{q.Visibility}}), index: byVisibility, value: q.Visibility}
}

const isShared = "COALESCE(i.visibility, '') = 'shared' AND i.deleted = 0"

// sharedBranch selects images of others that are shared with the caller. Their order is unknown, so it reads all.
func sharedBranch(q registry.Query) branch {
	member := engine.Clause{SQL: "member = ? AND deleted = 0", Args: []any{q.Project}}
	switch q.MemberStatus {
	case "all":
	case "":
		member.SQL, member.Args = member.SQL+" AND status = ?", append(member.Args, string(image.MemberAccepted))
	default:
		member.SQL, member.Args = member.SQL+" AND status = ?", append(member.Args, string(q.MemberStatus))
	}
	return branch{
		SQL: isShared + " AND i.id IN (SELECT image_id FROM image_members WHERE " + member.SQL + ")", Args: member.Args,
		members: &candidates{column: "image_id", table: "image_members", where: member, repeated: true},
	}
}
