package engine

import (
	"slices"
	"strings"

	"glimpse/registry"
)

// AfterValues returns k1 > v1 OR k1 = v1 AND k2 > v2 OR ... Not every engine uses an index for row values.
func AfterValues(keys []registry.SortKey, values []Cell) Clause {
	var ranges, equal Conditions
	for i, key := range keys {
		if past, ok := pastMarker(key, values[i]); ok {
			ranges = append(ranges, append(slices.Clip(equal), past).Join())
		}
		if values[i].Valid {
			equal = append(equal, CompareKey(key, "=", values[i]))
		} else {
			equal = append(equal, IsNull(key))
		}
	}
	// A redundant condition on the first key makes every engine start at the right place of an index.
	first, after := keys[0], JoinOr(ranges)
	switch {
	case !values[0].Valid, first.Desc && IsNullable(first.Field):
		return after
	case first.Desc:
		return Conditions{CompareKey(first, "<=", values[0]), after}.Join()
	}
	return Conditions{CompareKey(first, ">=", values[0]), after}.Join()
}

// pastMarker returns the condition that the key comes after the value. NULL is the lowest. ok: there are later
// values.
func pastMarker(key registry.SortKey, v Cell) (c Clause, ok bool) {
	switch {
	case !v.Valid && key.Desc:
		return Clause{}, false
	case !v.Valid:
		return Clause{SQL: "i." + key.Field + " IS NOT NULL"}, true
	case key.Desc && IsNullable(key.Field):
		return JoinOr([]Clause{CompareKey(key, "<", v), IsNull(key)}), true
	case key.Desc:
		return CompareKey(key, "<", v), true
	}
	return CompareKey(key, ">", v), true
}

// CompareKey compares a sort key with a value in the type of its column.
func CompareKey(key registry.SortKey, operator string, v Cell) Clause {
	var value any = v.String
	if key.Field == "size" {
		value = v.Int()
	}
	return Clause{"i." + key.Field + " " + operator + " ?", []any{value}}
}

// IsNull returns the condition that a sort key is NULL.
func IsNull(key registry.SortKey) Clause { return Clause{SQL: "i." + key.Field + " IS NULL"} }

// IsNullable reports whether the column of a sort key can be NULL.
func IsNullable(key string) bool { return key != "id" && key != "status" && key != "created_at" }

// SortColumns returns the columns of the sort keys. The conditions compare times as text, so the driver must not parse them.
func SortColumns(keys []registry.SortKey) string {
	names := make([]string, len(keys))
	for i, key := range keys {
		names[i] = "CAST(" + key.Field + " AS CHAR)"
	}
	return strings.Join(names, ", ")
}

// OrderBy returns the terms of ORDER BY. table is "", or a name with a dot.
func OrderBy(table string, keys []registry.SortKey) string {
	terms := make([]string, len(keys))
	for i, key := range keys {
		terms[i] = table + key.Field
		if key.Desc {
			terms[i] += " DESC"
		}
	}
	return strings.Join(terms, ", ")
}
