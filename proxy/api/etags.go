package api

import "strings"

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
