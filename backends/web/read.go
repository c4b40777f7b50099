package web

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"glimpse/backends"
	"glimpse/backends/httpread"
)

// Open reads a range. If the server supports none, it also reads the data before.
func (s *Store) Open(ctx context.Context, at backends.Locator, validator string, off, n int64) (io.ReadCloser, error) {
	if n == 0 {
		err := s.checkVersion(ctx, at, validator)
		return http.NoBody, err
	}
	h := http.Header{}
	if name, value := conditionHeader(validator); name != "" {
		h.Set(name, value)
	}
	if span := httpread.RangeHeader(off, n); span != "" {
		h.Set("Range", span)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	resp, err := s.sendRequest(ctx, http.MethodGet, at, h) //nolint:bodyclose // the reader closes it
	if err != nil {
		cancel(nil)
		return nil, err
	}
	body := httpread.WatchBody(ctx, cancel, resp.Body, s.timeout, translateError)
	if err := checkResponse(resp, io.TeeReader(body, backends.SkippedData(ctx)), validator, off); err != nil {
		return nil, errors.Join(err, body.Close())
	}
	return httpread.CheckBody("http", body, n, validator, func() error { return s.checkVersion(ctx, at, validator) }), nil
}

// checkVersion returns an error if the object has changed.
func (s *Store) checkVersion(ctx context.Context, at backends.Locator, validator string) error {
	info, err := s.Stat(ctx, at)
	if err == nil && validator != "" && info.Validator != validator {
		err = fmt.Errorf("http: %w", backends.ErrChanged)
	}
	return err
}

// checkResponse checks the range and the version. If the server ignores the range, it skips the data before off.
func checkResponse(resp *http.Response, body io.Reader, validator string, off int64) error {
	size, first := resp.ContentLength, int64(0)
	switch resp.StatusCode {
	case http.StatusOK:
	case http.StatusPartialContent:
		var err error
		if first, size, err = parseContentRange(resp); err != nil {
			return err
		}
		if first != off {
			return errRange
		}
	default:
		return httpread.StatusError("http", resp.StatusCode, resp.Header)
	}
	if v := versionOf(resp, size); validator != "" && v != validator {
		return fmt.Errorf("http: %w", backends.ErrChanged)
	}
	_, err := io.CopyN(io.Discard, body, off-first)
	if errors.Is(err, io.EOF) {
		return fmt.Errorf("http: %w", io.ErrUnexpectedEOF)
	}
	return err
}

// versionOf returns the validator: the size with a strong ETag or the modification time, or "" without both.
func versionOf(resp *http.Response, size int64) string {
	if tag := resp.Header.Get("ETag"); strings.HasPrefix(tag, `"`) {
		return httpread.Validator("e", size, tag)
	}
	return httpread.Validator("m", size, resp.Header.Get("Last-Modified"))
}

// conditionHeader returns a header with which the server refuses requests for another version.
func conditionHeader(validator string) (header, value string) {
	kind, tag, ok := strings.Cut(validator, " ")
	switch {
	case ok && kind[0] == 'e':
		return "If-Match", tag
	case ok && kind[0] == 'm':
		return "If-Unmodified-Since", tag
	}
	return "", ""
}

var errRange = fmt.Errorf("http: %w", httpread.ErrRange)

func parseContentRange(resp *http.Response) (first, size int64, err error) {
	got, err := httpread.ParseContentRange(resp.Header.Get("Content-Range"))
	if err != nil || got.First < 0 {
		return 0, 0, errRange
	}
	return got.First, got.Size, nil
}
