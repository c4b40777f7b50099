package httpread

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
)

func TestParseContentRange(t *testing.T) {
	for _, s := range []string{"", "bytes", "bytes 1", "bytes 1-2", "bytes x-2/3", "bytes 1-2/x", "bytes 1-2/-3", "bytes -1-2/3", "rows 1-2/3", "bytes */*"} {
		if _, err := ParseContentRange(s); !errors.Is(err, ErrRange) {
			t.Errorf("the range %q is accepted", s)
		}
	}
	for s, want := range map[string]ContentRange{
		"bytes 7-9/*": {7, 9, -1}, "bytes 7-9/10": {7, 9, 10}, "bytes */0": {-1, -1, 0}, "bytes 7-/10": {7, -1, 10},
	} {
		if got, err := ParseContentRange(s); got != want || err != nil {
			t.Error(s, got, err)
		}
	}
}

func TestParseRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		soon := time.Now().Add(90 * time.Second).UTC().Format(http.TimeFormat)
		for v, want := range map[string]time.Duration{
			"": 0, "7": 7 * time.Second, "-7": 0, "999999999": maxRetryAfter, "99999999999999999999": 0, "soon": 0,
			soon: 90 * time.Second, "Sat, 02 Jan 1999 15:04:05 GMT": 0,
		} {
			if got := ParseRetryAfter(http.Header{"Retry-After": {v}}); got != want {
				t.Errorf("%q: %s", v, got)
			}
		}
	})
}

func TestBodyIsCheckedBeforeItsLastBytes(t *testing.T) {
	errOther := fmt.Errorf("another: %w", backends.ErrChanged)
	for name, c := range map[string]struct {
		n    int64
		same error
		want string
		err  error
	}{
		"counted":          {3, nil, "abc", nil},
		"whole":            {-1, nil, "abcdef", nil},
		"short":            {7, nil, "abcdef", io.ErrUnexpectedEOF},
		"short, changed":   {7, errOther, "abcdef", errOther},
		"counted, changed": {6, errOther, "", errOther},
		"whole, changed":   {-1, errOther, "abcdef", errOther}, // the reader does not know in advance which read is the last
	} {
		got, err := io.ReadAll(CheckBody("x", io.NopCloser(strings.NewReader("abcdef")), c.n, "v", func() error { return c.same }))
		if string(got) != c.want || !errors.Is(err, c.err) {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
}

// Only the time in which the server sends nothing counts, not the time of a slow reader.
func TestWatchedBodyTimesOutOnlyForSilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		body, server := io.Pipe()
		defer context.AfterFunc(ctx, func() { body.CloseWithError(context.Cause(ctx)) })()
		go func() {
			for range 5 {
				_, _ = server.Write([]byte("x"))
			}
		}()
		const limit = time.Second
		r := WatchBody(ctx, cancel, body, limit, func(ctx context.Context, _ error) error { return context.Cause(ctx) })
		defer r.Close()
		for range 5 {
			time.Sleep(3 * limit)
			if n, err := r.Read(make([]byte, 1)); n != 1 || err != nil {
				t.Fatalf("%d bytes, %v", n, err)
			}
		}
		start := time.Now()
		if _, err := r.Read(make([]byte, 1)); !errors.Is(err, ErrStalled) || time.Since(start) != limit {
			t.Errorf("%v after %s", err, time.Since(start))
		}
	})
}

func TestWatchedBodyEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	r := WatchBody(ctx, cancel, io.NopCloser(strings.NewReader("data")), time.Minute, func(ctx context.Context, _ error) error { return context.Cause(ctx) })
	defer r.Close()
	cancel(nil)
	if n, err := r.Read(make([]byte, 4)); n != 0 || !errors.Is(err, context.Canceled) {
		t.Errorf("%d bytes, %v", n, err)
	}
}
