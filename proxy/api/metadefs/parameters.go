package metadefs

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"glimpse/registry/image"
	"glimpse/registry/metadef"
)

// parameters are the query parameters of a list.
type parameters struct{ url.Values }

// maxParameters limits the number of query parameters.
const maxParameters = 100

// parseParameters parses a query. If a parameter is repeated, the last value counts.
func parseParameters(query string) (parameters, error) {
	all := image.ParseQuery(strings.ReplaceAll(query, ";", "%3B")) // a marker is a name, which may contain it
	for name, values := range all {
		all[name] = values[len(values)-1:]
		if !utf8.ValidString(name + all.Get(name)) {
			return parameters{}, image.Errorf(image.Invalid, "The query is malformed.")
		}
	}
	if len(all) > maxParameters {
		return parameters{}, image.Errorf(image.Invalid, "A request has at most %d parameters.", maxParameters)
	}
	return parameters{all}, nil
}

// link returns the path of the page after the marker; "": of the first page.
func (p parameters) link(path, marker string) string {
	p.Del("marker")
	if marker != "" {
		p.Set("marker", marker)
	}
	if len(p.Values) == 0 {
		return path
	}
	return path + "?" + p.Encode()
}

// limit returns the value of the parameter limit, or otherwise if it is missing.
func (p parameters) limit(otherwise int) (int, error) {
	if !p.Has("limit") {
		return otherwise, nil
	}
	n, err := strconv.ParseUint(strings.TrimSpace(p.Get("limit")), 10, 31)
	if err != nil {
		return 0, image.Errorf(image.Invalid, "limit must be an integer that is not negative.")
	}
	return int(n), nil
}

// ascending reports the sort direction.
func (p parameters) ascending() (bool, error) {
	if !p.Has("sort_dir") {
		return false, nil
	}
	return p.Get("sort_dir") == "asc", p.checkOneOf("sort_dir", "asc", "desc")
}

// checkVisibility refuses a visibility that no namespace has.
func (p parameters) checkVisibility(more ...string) error {
	if p.Get("visibility") == "" {
		return nil
	}
	return p.checkOneOf("visibility", append(more, metadef.Public, metadef.Private)...)
}

func (p parameters) checkOneOf(name string, allowed ...string) error {
	if !slices.Contains(allowed, p.Get(name)) {
		return image.Errorf(image.Invalid, "%s must be one of: %s.", name, strings.Join(allowed, ", "))
	}
	return nil
}
