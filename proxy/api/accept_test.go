package api

import "testing"

func TestPreferredMediaType(t *testing.T) {
	for accept, want := range map[string]string{
		"": "", "text/plain": "", "image/png": "", "*/*": "text/html", "text/*": "text/html", "x": "text/html",
		"application/json": "application/json", "application/*": "application/json", "application/json, */*": "text/html", "application/json, */*;q=0.8": "application/json",
		"application/json;q=0.5, text/html": "text/html", "text/html;q=0, */*": "application/json", "text/html;q=0.1, application/json;q=x": "application/json",
	} {
		if got := preferredMediaType(accept, "text/html", "application/json"); got != want {
			t.Errorf("%q: %q, want %q", accept, got, want)
		}
	}
}
