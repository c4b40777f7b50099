package api

import (
	"strconv"
	"strings"

	"glimpse/registry/image"
)

// requestedRange returns the range that the request's headers select.
func (r *request) requestedRange(size int64, etag string) (part byteRange, partial bool, err error) {
	whole := byteRange{0, size}
	if r.hasHeader("Range") && passesIfRange(r.header("If-Range"), etag) {
		part, err = parseRange(r.header("Range"), size)
		return part, true, err
	}
	if r.hasHeader("Content-Range") {
		part, err = parseContentRange(r.header("Content-Range"), size)
		return part, true, err
	}
	return whole, false, nil
}

// byteRange is a range of n bytes from the offset off.
type byteRange struct{ off, n int64 }

var errInvalidRange = image.Errorf(image.BadRange, "The range is not satisfiable.")

// parseRange parses a Range header. As in Glance, a malformed range is not satisfiable, and several are an error.
func parseRange(h string, size int64) (byteRange, error) {
	unit, spec, ok := strings.Cut(h, "=")
	if !ok || !strings.EqualFold(strings.TrimSpace(unit), "bytes") || size == 0 {
		return byteRange{}, errInvalidRange
	}
	if strings.Contains(spec, ",") {
		return byteRange{}, image.Errorf(image.Invalid, "Requests with multiple ranges are not supported.")
	}
	first, last, ok := strings.Cut(spec, "-")
	first, last = strings.TrimSpace(first), strings.TrimSpace(last)
	if !ok {
		return byteRange{}, errInvalidRange
	}
	if first == "" {
		n, ok := parseDigits(last)
		if !ok {
			return byteRange{}, errInvalidRange
		}
		if n == 0 || n > size { // as in Glance
			n = size
		}
		return byteRange{size - n, n}, nil
	}
	a, ok := parseDigits(first)
	if !ok || a >= size {
		return byteRange{}, errInvalidRange
	}
	if last == "" {
		return byteRange{a, size - a}, nil
	}
	b, ok := parseDigits(last)
	if !ok || b < a {
		return byteRange{}, errInvalidRange
	}
	return byteRange{a, min(b, size-1) - a + 1}, nil
}

// parseContentRange parses a request's Content-Range, such as "bytes 0-4/*", which Glance accepts in place of Range.
func parseContentRange(h string, size int64) (byteRange, error) {
	spec, ok := strings.CutPrefix(h, "bytes ")
	if !ok {
		return byteRange{}, errInvalidRange
	}
	limits, total, ok := strings.Cut(spec, "/")
	_, last, _ := strings.Cut(limits, "-")
	if n, isNumber := parseDigits(total); !ok || total != "*" && (!isNumber || n == 0) {
		return byteRange{}, errInvalidRange
	} else if b, _ := parseDigits(last); isNumber && b >= n { // Glance does not compare n with the size
		return byteRange{}, errInvalidRange
	}
	if strings.HasPrefix(limits, "-") || strings.HasSuffix(limits, "-") {
		return byteRange{}, errInvalidRange
	}
	return parseRange("bytes="+limits, size)
}

// parseDigits parses a number without a sign.
func parseDigits(s string) (int64, bool) {
	n, err := strconv.ParseUint(s, 10, 63)
	return int64(n), err == nil
}

// isNotModified reports whether If-None-Match has the current ETag. RFC 9110 requires the weak comparison here.
func isNotModified(ifNoneMatch, etag string) bool {
	return ifNoneMatch != "" && etag != "" && containsETag(ifNoneMatch, etag, true)
}

// failsIfMatch reports whether If-Match has only other ETags, in a strong comparison. Without a hash, "*" matches.
func failsIfMatch(ifMatch, etag string) bool {
	return ifMatch != "" && strings.TrimSpace(ifMatch) != "*" && (etag == "" || !containsETag(ifMatch, etag, false))
}

// passesIfRange reports whether If-Range allows a partial response: the header is absent or
// equal to the current ETag. A date never matches, because images have no Last-Modified.
func passesIfRange(ifRange, etag string) bool {
	return ifRange == "" || etag != "" && strings.TrimSpace(ifRange) == etag
}

func containsETag(header, etag string, weak bool) bool {
	for t := range strings.SplitSeq(header, ",") {
		t = strings.TrimSpace(t)
		if t == "*" || t == etag || weak && t == "W/"+etag {
			return true
		}
	}
	return false
}
