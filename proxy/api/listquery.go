package api

import (
	"cmp"
	"errors"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"glimpse/registry"
	"glimpse/registry/image"
)

// Limits of one list request. Horizon sends up to 219 ids in a URL of 8 KiB. The header has room for about 850.
const (
	maxFilters    = 100             // query parameters
	maxValues     = image.MaxValues // values of one "in:" filter
	maxTagFilters = 256             // twice the default quota of an image. Each tag is a subquery
)

var sortKeys = []string{"name", "status", "container_format", "disk_format", "size", "id", "created_at", "updated_at"}

// parseQuery parses the parameters of a list request. The caller sets the fields that depend on the user.
func parseQuery(values url.Values, limitDefault, limitMax int) (registry.Query, error) {
	q := registry.Query{Limit: min(limitDefault, limitMax)}
	if len(values) > maxFilters {
		return q, invalidQuery("A list has at most %d conditions.", maxFilters)
	}
	for name, all := range values {
		for _, v := range all {
			if !utf8.ValidString(name) || !utf8.ValidString(v) {
				return q, invalidQuery("The query is not UTF-8.")
			}
		}
		if err := parseParameter(&q, name, all, limitMax); err != nil {
			return q, err
		}
	}
	return q, parseSort(&q, values)
}

func invalidQuery(format string, args ...any) error {
	return image.Errorf(image.Invalid, format, args...)
}

// parseParameter parses one parameter. If a parameter is repeated, the last value counts, except for tags.
func parseParameter(q *registry.Query, name string, all []string, limitMax int) (err error) {
	v := all[len(all)-1]
	switch name {
	case "sort", "sort_key", "sort_dir", "deleted":
	case "limit":
		return parseLimit(q, v, limitMax)
	case "marker":
		if q.Marker = v; v == "" {
			return invalidQuery("The marker is empty. Leave it out to get the first page.")
		}
	case "visibility":
		q.Visibility = v
		return checkOneOf(name, v, "public", "private", "shared", "community", "all")
	case "member_status":
		q.MemberStatus = image.MemberStatus(v)
		return checkOneOf(name, v, "pending", "accepted", "rejected", "all")
	case "owner":
		q.Owner = &v
	case "protected":
		q.Protected = new(bool)
		*q.Protected, err = parseBool(name, v)
	case "os_hidden":
		q.Hidden, err = parseBool(name, strings.ToLower(v)) // Python clients send True
	case "tag":
		return parseTags(q, all)
	case "changes-since":
		return invalidQuery("This version of the API does not support the filter changes-since.")
	default:
		return parseFilter(q, name, v)
	}
	return err
}

func parseLimit(q *registry.Query, v string, most int) error {
	n, err := strconv.Atoi(strings.TrimSpace(v))
	if errors.Is(err, strconv.ErrRange) { // n is the nearest int
		err = nil
	}
	if err != nil || n < 0 {
		return invalidQuery("limit param must be an integer that is not negative")
	}
	q.Limit = min(n, most)
	return nil
}

func checkOneOf(name, v string, of ...string) error {
	if !slices.Contains(of, v) {
		return invalidQuery("Invalid value for %s: it is not one of %s.", name, strings.Join(of, ", "))
	}
	return nil
}

func parseBool(name, v string) (bool, error) {
	return v == "true", checkOneOf(name, v, "true", "false")
}

func parseTags(q *registry.Query, all []string) error {
	if len(all) > maxTagFilters {
		return invalidQuery("A list has at most %d filters for tags.", maxTagFilters)
	}
	for _, t := range all {
		if utf8.RuneCountInString(t) > 255 {
			return invalidQuery("A tag has at most 255 characters.")
		}
	}
	q.Tags = all
	return nil
}

// parseFilter parses a condition on a field, or on a custom property with that name.
func parseFilter(q *registry.Query, name, v string) error {
	switch name {
	case "name", "id", "status", "container_format", "disk_format":
		values, err := parseFilterValues(v)
		if err != nil {
			return err
		}
		q.Equals = append(q.Equals, registry.FieldFilter{Field: name, Values: values})
		return nil
	case "checksum", "os_hash_value", "os_hash_algo":
		q.Equals = append(q.Equals, registry.FieldFilter{Field: name, Values: []string{v}})
		return nil
	case "created_at", "updated_at":
		return parseTimeFilter(q, name, v)
	}
	for _, field := range []string{"size", "virtual_size", "min_disk", "min_ram"} {
		limit, ok := strings.CutPrefix(name, field)
		if !ok || !slices.Contains([]string{"", "_min", "_max"}, limit) {
			continue
		}
		n, err := parseInteger(name, v)
		f := registry.RangeFilter{Field: field}
		if limit != "_max" {
			f.Min = &n
		}
		if limit != "_min" {
			f.Max = &n
		}
		q.Ranges = append(q.Ranges, f)
		return err
	}
	q.Equals = append(q.Equals, registry.FieldFilter{Field: name, Property: true, Values: []string{v}})
	return nil
}

func parseInteger(name, v string) (int64, error) {
	n, err := strconv.ParseInt(v, 10, 64)
	if err != nil {
		return 0, invalidQuery("Invalid value for %s: it is not an integer.", name)
	}
	return n, nil
}

// parseFilterValues parses "value", "eq:value" or "in:a,b,"c,d"". A time of day has colons too and is a plain value.
func parseFilterValues(v string) ([]string, error) {
	op, rest, ok := strings.Cut(v, ":")
	if _, err := parseISOTime(v); !ok || err == nil {
		return []string{v}, nil
	}
	switch op {
	case "in":
		return parseQuotedList(rest)
	case "eq":
		return []string{rest}, nil
	}
	return nil, invalidQuery("Unable to filter by unknown operator '%s'.", truncate(op))
}

// parseQuotedList splits a list at its commas. A quoted value may have commas, and quotes after a backslash.
func parseQuotedList(s string) (values []string, err error) {
	for s != "" {
		var v string
		if s[0] == '"' {
			if v, s, err = parseQuotedValue(s[1:]); err != nil {
				return nil, err
			}
		} else {
			v, s, _ = strings.Cut(s, ",")
			if strings.Contains(strings.ReplaceAll(v, `\"`, ""), `"`) {
				return nil, invalidQuery("Invalid filter value: there is no comma before an opening quotation mark.")
			}
		}
		if values = append(values, v); len(values) > maxValues {
			return nil, invalidQuery("A filter has at most %d values.", maxValues)
		}
	}
	return values, nil
}

// parseQuotedValue parses up to the closing quote and the comma after it.
func parseQuotedValue(s string) (v, rest string, err error) {
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		switch {
		case s[i] == '\\' && i+1 < len(s) && s[i+1] == '"':
			i++
			b.WriteByte('"')
		case s[i] != '"':
			b.WriteByte(s[i])
		case i+1 < len(s) && s[i+1] != ',':
			return "", "", invalidQuery("Invalid filter value: there is no comma after a closing quotation mark.")
		default:
			return b.String(), strings.TrimPrefix(s[i+1:], ","), nil
		}
	}
	return "", "", invalidQuery("Invalid filter value: a quote is not closed.")
}

func parseTimeFilter(q *registry.Query, name, v string) error {
	f := registry.TimeFilter{Field: name, Op: "eq"}
	at, err := parseISOTime(v)
	if err != nil {
		op, rest, ok := strings.Cut(v, ":")
		if !ok || !slices.Contains([]string{"gt", "gte", "eq", "neq", "lt", "lte"}, op) {
			return invalidQuery("Invalid value for %s: want an operator (gt, gte, eq, neq, lt, lte), a colon, and a time as in ISO 8601.", name)
		}
		f.Op = op
		if at, err = parseISOTime(rest); err != nil {
			return invalidQuery("Invalid value for %s: it is not a time as in ISO 8601.", name)
		}
	}
	f.At = at
	q.Times = append(q.Times, f)
	return nil
}

// parseSort parses sort=key:dir,... or sort_key and sort_dir.
func parseSort(q *registry.Query, values url.Values) error {
	keys, dirs := values["sort_key"], values["sort_dir"]
	if sorts, ok := values["sort"]; ok {
		if len(keys)+len(dirs) > 0 {
			return invalidQuery("Old and new sorting syntax cannot be combined")
		}
		for item := range strings.SplitSeq(sorts[len(sorts)-1], ",") {
			key, dir, _ := strings.Cut(item, ":")
			if err := addSort(q, key, dir); err != nil {
				return err
			}
		}
		return nil
	}
	if len(keys) == 0 && len(dirs) > 0 {
		keys = []string{"created_at"}
	}
	if slices.Contains(dirs, "") {
		return invalidQuery("Invalid sort direction: it is not one of asc, desc.")
	}
	if len(dirs) > 1 && len(dirs) != len(keys) {
		return invalidQuery("Number of sort dirs does not match the number of sort keys")
	}
	if len(dirs) <= 1 { // it is for all keys
		dirs = slices.Repeat(append(slices.Clone(dirs), "")[:1], len(keys))
	}
	for i, key := range keys {
		if err := addSort(q, key, dirs[i]); err != nil {
			return err
		}
	}
	return nil
}

func addSort(q *registry.Query, key, dir string) error {
	key, dir = strings.TrimSpace(key), strings.TrimSpace(dir)
	if !slices.Contains(sortKeys, key) {
		return invalidQuery("Invalid sort key: %s. It must be one of: %s.", truncate(key), strings.Join(sortKeys, ", "))
	}
	dir = cmp.Or(dir, "desc")
	if !slices.ContainsFunc(q.Sort, func(s registry.SortKey) bool { return s.Field == key }) { // a repeated key changes nothing
		q.Sort = append(q.Sort, registry.SortKey{Field: key, Desc: dir == "desc"})
	}
	return checkOneOf("sort direction", dir, "asc", "desc")
}

// isoTimePattern matches the times of Python's iso8601 module, as Glance: more than RFC 3339, less than ISO 8601.
var isoTimePattern = regexp.MustCompile(`^(\d{4})` +
	`(?:(?:-(\d{1,2})|(\d{2}))(?:(?:-(\d{1,2})|(\d{2}))` + // month and day, with dashes or with two digits each
	`(?:[ T](\d{2})(?::?(\d{2}))?(?::?(\d{1,2})(?:[.,](\d+))?)?` +
	`(?:Z|([-+]\d{2}):?(\d{2})?)?)?)?)?$`)

var errInvalidTime = errors.New("not a time of ISO 8601")

// parseISOTime parses a date or a time. Without a time zone, it is in UTC.
func parseISOTime(s string) (time.Time, error) {
	m := isoTimePattern.FindStringSubmatch(s)
	if m == nil || len(s) == len("YYYYMM") && m[3] != "" {
		return time.Time{}, errInvalidTime
	}
	number := func(missing int, groups ...int) int {
		for _, g := range groups {
			if n, err := strconv.Atoi(m[g]); err == nil {
				return n
			}
		}
		return missing
	}
	year, month, day := number(0, 1), number(1, 2, 3), number(1, 4, 5)
	hour, minute, second := number(0, 6), number(0, 7), number(0, 8)
	microseconds, _ := strconv.Atoi((m[9] + "000000")[:6]) // the pattern permits only digits
	offset := time.Duration(number(0, 10)) * time.Hour
	if minutes := time.Duration(number(0, 11)) * time.Minute; m[10] != "" && m[10][0] == '-' {
		offset -= minutes
	} else {
		offset += minutes
	}
	local := time.Date(year, time.Month(month), day, hour, minute, second, microseconds*1e3, time.UTC)
	// time.Date accepts February 30 and returns March 2.
	if local.Month() != time.Month(month) || local.Day() != day || hour > 23 || minute > 59 || second > 59 || offset.Abs() >= 24*time.Hour {
		return time.Time{}, errInvalidTime
	}
	at := local.Add(-offset)
	if year == 0 || at.Year() < 1 || at.Year() > 9999 {
		return time.Time{}, errInvalidTime
	}
	return at, nil
}
