package httpread

import (
	"net/http"
	"testing"
)

func FuzzHeaders(f *testing.F) {
	f.Add("bytes 0-4/10")
	f.Add("bytes 5-9/*")
	f.Add("Wed, 21 Oct 2015 07:28:00 GMT")
	f.Fuzz(func(t *testing.T, text string) {
		if r, err := ParseContentRange(text); err == nil && (min(r.First, r.Last, r.Size) < -1 || max(r.First, r.Size) < 0) {
			t.Errorf("%q: %+v", text, r)
		}
		if d := ParseRetryAfter(http.Header{"Retry-After": {text}}); d < 0 || d > maxRetryAfter {
			t.Errorf("%q: %s", text, d)
		}
	})
}
