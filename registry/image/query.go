package image

import (
	"net/url"
	"strings"
)

// ParseQuery parses the query of a request as Glance does, which refuses none: & and ; separate the parameters, and
// Unescape decodes them. Package url refuses ; and a single percent sign.
func ParseQuery(query string) url.Values {
	values := url.Values{}
	for parameter := range strings.FieldsFuncSeq(query, func(r rune) bool { return r == '&' || r == ';' }) {
		name, value, _ := strings.Cut(strings.ReplaceAll(parameter, "+", " "), "=")
		values.Add(Unescape(name), Unescape(value))
	}
	return values
}
