package httpread

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"glimpse/backends"
)

// StatusError returns the error for a response without the requested data.
func StatusError(driver string, code int, h http.Header) error {
	switch {
	case code == http.StatusNotFound, code == http.StatusGone:
		return fmt.Errorf("%s: %w", driver, backends.ErrNotFound)
	case code == http.StatusPreconditionFailed:
		return fmt.Errorf("%s: %w", driver, backends.ErrChanged)
	case code == http.StatusRequestedRangeNotSatisfiable:
		return fmt.Errorf("%s: %w", driver, io.ErrUnexpectedEOF)
	case code == http.StatusTooManyRequests:
		return SlowDownError(driver, code, h)
	case code >= 500, code == http.StatusRequestTimeout:
		return backends.NewBusyError(ParseRetryAfter(h), fmt.Errorf("%s: %w: status %d", driver, backends.ErrUnavailable, code))
	case CheckProxyAnswer(code, h) != nil:
		return fmt.Errorf("%s: %w", driver, ProxyError(code))
	}
	return fmt.Errorf("%s: status %d", driver, code)
}

// SlowDownError returns the error for a response that asks for fewer requests.
func SlowDownError(driver string, code int, h http.Header) error {
	err := fmt.Errorf("%s: %w: status %d", driver, backends.ErrSlowDown, code)
	return backends.NewBusyError(ParseRetryAfter(h), err)
}

// RemoveURL returns the error inside of a url.Error, whose text contains the URL.
func RemoveURL(err error) error {
	if ue, ok := errors.AsType[*url.Error](err); ok {
		return ue.Err
	}
	return err
}

// SanitizeError returns an error without the URL of the request, which may hold credentials, and without text from
// the server. It keeps errors of the connection, of the certificate and of a proxy.
func SanitizeError(err error, protocol string) error {
	err = RemoveURL(err) // url.Error is a net.Error too
	if ce, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return ce
	}
	if answer, ok := errors.AsType[ProxyError](err); ok {
		return answer
	}
	if ne, ok := errors.AsType[net.Error](err); ok {
		return ne
	}
	if errors.Is(err, io.EOF) { // callers must not take this error for the end of a body
		return errors.New("the server closed the connection without a response")
	}
	return errors.New("the response does not conform to " + protocol)
}

// maxTag is the longest tag that a validator contains. Longer ones are hashed.
const maxTag = 128

// Validator returns the validator of an object with this size (-1: unknown) and tag, such as an ETag. kind is one letter for the kind
// of the tag, except h.
func Validator(kind string, size int64, tag string) string {
	if tag == "" {
		return ""
	}
	if len(tag) > maxTag {
		sum := sha256.Sum256([]byte(tag))
		kind, tag = "h", hex.EncodeToString(sum[:])
	}
	return kind + strconv.FormatInt(size, 10) + " " + tag
}

// RangeHeader returns the header Range for n bytes from off, or "" for the whole object.
func RangeHeader(off, n int64) string {
	switch {
	case n > 0:
		return fmt.Sprintf("bytes=%d-%d", off, off+n-1)
	case off > 0:
		return fmt.Sprintf("bytes=%d-", off)
	}
	return ""
}

// ErrRange means that the response contains another range than requested.
var ErrRange = errors.New("the server sent another range than requested")

// ContentRange is the value of a header Content-Range. A number that the header lacks is -1.
type ContentRange struct {
	First, Last int64 // offsets of bytes
	Size        int64 // of the whole object
}

// ParseContentRange parses "bytes FIRST-LAST/SIZE". A star can stand for the range or for the size. Some servers send no
// valid LAST, so callers that need it must check it.
func ParseContentRange(header string) (ContentRange, error) {
	spec, hasUnit := strings.CutPrefix(header, "bytes ")
	span, size, _ := strings.Cut(spec, "/")
	first, last, isSpan := strings.Cut(span, "-")
	r := ContentRange{First: parseOffset(first), Last: parseOffset(last), Size: parseOffset(size)}
	hasSpan, hasSize := isSpan && r.First >= 0, r.Size >= 0
	if hasUnit && (hasSpan && (hasSize || size == "*") || span == "*" && hasSize) {
		return r, nil
	}
	return ContentRange{}, ErrRange
}

// parseOffset returns -1 unless the text has only digits.
func parseOffset(text string) int64 {
	n, err := strconv.ParseUint(text, 10, 63)
	if err != nil {
		return -1
	}
	return int64(n)
}

// maxRetryAfter limits the delay that a server can request.
const maxRetryAfter = time.Hour

// ParseRetryAfter parses a number of seconds or a date. It returns at most one hour, and 0 without a valid header.
func ParseRetryAfter(h http.Header) time.Duration {
	v := h.Get("Retry-After")
	if s, err := strconv.ParseInt(v, 10, 32); err == nil {
		return min(max(0, time.Duration(s)*time.Second), maxRetryAfter)
	}
	at, err := http.ParseTime(v)
	if err != nil {
		return 0
	}
	return min(max(0, time.Until(at)), maxRetryAfter)
}
