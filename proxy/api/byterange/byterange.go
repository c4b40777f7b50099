// Package byterange parses the headers with which a client asks for a part of an image, by the rules of Glance.
// Each range that the package returns lies within the data, and has at least one byte.
package byterange

import (
	"strconv"
	"strings"

	"glimpse/registry/image"
)

// Range is a range of N bytes from the offset Off.
type Range struct{ Off, N int64 }

var errInvalidRange = image.Errorf(image.BadRange, "The range is not satisfiable.")

// Parse parses a Range header. As in Glance, a malformed range is not satisfiable, and several are an error.
func Parse(h string, size int64) (Range, error) {
	unit, spec, ok := strings.Cut(h, "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || size == 0 {
		return Range{}, errInvalidRange
	}
	if strings.Contains(spec, ",") {
		return Range{}, image.Errorf(image.Invalid, "Requests with multiple ranges are not supported.")
	}
	first, last, ok := strings.Cut(spec, "-")
	first, last = strings.TrimSpace(first), strings.TrimSpace(last)
	if !ok {
		return Range{}, errInvalidRange
	}
	if first == "" {
		n, ok := parseDigits(last)
		if !ok {
			return Range{}, errInvalidRange
		}
		if n == 0 || n > size { // as in Glance
			n = size
		}
		return Range{size - n, n}, nil
	}
	a, ok := parseDigits(first)
	if !ok || a >= size {
		return Range{}, errInvalidRange
	}
	if last == "" {
		return Range{a, size - a}, nil
	}
	b, ok := parseDigits(last)
	if !ok || b < a {
		return Range{}, errInvalidRange
	}
	return Range{a, min(b, size-1) - a + 1}, nil
}

// ParseContentRange parses a request's Content-Range, such as "bytes 0-4/*", which Glance accepts in place of Range.
func ParseContentRange(h string, size int64) (Range, error) {
	spec, ok := strings.CutPrefix(h, "bytes ")
	if !ok {
		return Range{}, errInvalidRange
	}
	limits, total, ok := strings.Cut(spec, "/")
	_, last, _ := strings.Cut(limits, "-")
	if n, isNumber := parseDigits(total); !ok || total != "*" && (!isNumber || n == 0) {
		return Range{}, errInvalidRange
	} else if b, _ := parseDigits(last); isNumber && b >= n { // Glance does not compare n with the size
		return Range{}, errInvalidRange
	}
	if strings.HasPrefix(limits, "-") || strings.HasSuffix(limits, "-") {
		return Range{}, errInvalidRange
	}
	return Parse("bytes="+limits, size)
}

// parseDigits parses a number without a sign.
func parseDigits(s string) (int64, bool) {
	n, err := strconv.ParseUint(s, 10, 63)
	return int64(n), err == nil
}
