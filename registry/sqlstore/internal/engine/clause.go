package engine

import (
	"strings"

	"glimpse/registry"
)

// EqualsAny matches one of the values. It omits those that the column can't store: MySQL returns errors for them.
func EqualsAny(column string, values ...string) Clause {
	var args []any
	for _, v := range values {
		if registry.CheckText(column, v, len(v)) == nil {
			args = append(args, v)
		}
	}
	if len(args) == 0 {
		return Clause{SQL: "1 = 0"}
	}
	return Clause{column + " IN (" + Placeholders(len(args)) + ")", args}
}

// Clause is a part of an SQL statement with its arguments.
type Clause struct {
	SQL  string
	Args []any
}

// Conditions are clauses that are joined by AND.
type Conditions []Clause

// Add appends a condition.
func (c *Conditions) Add(sql string, args ...any) { *c = append(*c, Clause{sql, args}) }

// Join returns a condition that is true if all conditions are.
func (c Conditions) Join() Clause { return JoinClauses(c, " AND ") }

// JoinOr returns a condition that is true if one of the clauses is.
func JoinOr(all []Clause) Clause {
	c := JoinClauses(all, ") OR (")
	c.SQL = "((" + c.SQL + "))"
	return c
}

// JoinClauses puts a separator between the clauses.
func JoinClauses(all []Clause, separator string) (c Clause) {
	for i, one := range all {
		if i > 0 {
			c.SQL += separator
		}
		c.SQL += one.SQL
		c.Args = append(c.Args, one.Args...)
	}
	return c
}

// InList matches any of the values, which AppendStrings adds to the arguments.
func InList(values []string) string {
	if len(values) == 0 {
		return " IN (NULL)" // matches nothing
	}
	return " IN (?" + strings.Repeat(", ?", len(values)-1) + ")"
}

// AppendStrings adds values to the arguments of a statement.
func AppendStrings(args []any, values []string) []any {
	for _, v := range values {
		args = append(args, v)
	}
	return args
}
