package fetch

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/registry/base/pause"
)

// step is a pause, after which a server sends bytes.
type step struct {
	pause time.Duration
	bytes int
}

// preparingServer is a transport for virtual time. It answers a request for a range at once.
type preparingServer struct {
	header time.Duration // the pause before the header
	steps  []step
	ranges string // Accept-Ranges
}

func (s preparingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	in, out := io.Pipe()
	resp := &http.Response{StatusCode: http.StatusOK, Body: in, Request: r}
	resp.Header = http.Header{"Etag": {`"a"`}, "Accept-Ranges": {s.ranges}}
	for _, step := range s.steps {
		resp.ContentLength += int64(step.bytes)
	}
	first, size := 0, int(resp.ContentLength)
	if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &first); err == nil {
		resp.StatusCode, s = http.StatusPartialContent, preparingServer{steps: []step{{0, size - first}}}
		resp.Header.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", first, size-1, size))
	}
	if err := pause.For(r.Context(), s.header); err != nil {
		return nil, err
	}
	context.AfterFunc(r.Context(), func() { in.Close() })
	go func() {
		var err error
		for _, step := range s.steps {
			if err = pause.For(r.Context(), step.pause); err == nil {
				out.Write(make([]byte, step.bytes))
			}
		}
		out.CloseWithError(err)
	}()
	return resp, nil
}

func TestServerMayHoldDataBack(t *testing.T) {
	const m = time.Minute
	data := []step{{0, 100_000}}
	late := func(d time.Duration) []step { return append(data[:1:1], step{d, 1}) }
	trickle := func(minutes int) []step {
		return append(slices.Repeat([]step{{5 * time.Second, 1}}, 12*minutes), step{0, 2 * mib})
	}
	for name, c := range map[string]struct {
		server         preparingServer
		patience, took time.Duration
		want           string // "": success
	}{
		"late header":          {preparingServer{9 * m, data, ""}, 0, 9 * m, ""},
		"no header":            {preparingServer{11 * m, data, ""}, 0, 10 * m, "stopped sending"},
		"more patience":        {preparingServer{11 * m, data, ""}, 12 * m, 11 * m, ""},
		"less patience":        {preparingServer{m / 4, data, ""}, m / 6, m / 6, "stopped sending"},
		"late body":            {preparingServer{0, []step{{0, 1}, {9 * m, mib}}, "bytes"}, 0, 9 * m, ""},
		"late end":             {preparingServer{0, late(9 * m), ""}, 0, 9 * m, ""},
		"stuck":                {preparingServer{0, late(time.Hour), "bytes"}, 0, defaultSilence, ""},
		"stuck, hidden ranges": {preparingServer{0, late(time.Hour), ""}, 0, 10 * m, ""},
		"single bytes":         {preparingServer{0, trickle(10), ""}, 0, 10 * m, ""},
		"only single bytes":    {preparingServer{0, trickle(60), ""}, 0, 11 * m, "too slow"},
		"the waits add up":     {preparingServer{6 * m, trickle(6), ""}, 0, 11 * m, "too slow"},
		"data renews nothing":  {preparingServer{0, slices.Repeat(trickle(7), 2), ""}, 0, 12 * m, "too slow"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, start := newClient(t, Limits{Patience: c.patience}), time.Now()
				client.http.Transport = c.server
				_, err := read(t, client, "http://127.0.0.1")
				if time.Since(start) != c.took || (err == nil) != (c.want == "") ||
					err != nil && checkError(err, c.want) != "" {
					t.Errorf("%v after %s", err, time.Since(start))
				}
			})
		})
	}
}

func TestTenRedirectsAreFollowed(t *testing.T) {
	s := serve(t, 10, func(s *fileServer, w http.ResponseWriter, r *http.Request, _ int) {
		if n, _ := strconv.Atoi(r.URL.Path[1:]); n > 0 {
			http.Redirect(w, r, strconv.Itoa(n-1), http.StatusFound)
			return
		}
		s.send(w, r, -1)
	})
	for _, c := range []*Client{newClient(t, Limits{}), NewForUser()} {
		defer c.Close()
		_, err := read(t, c, s.URL+"/10")
		testkit.Must(t, err)
		if _, err = read(t, c, s.URL+"/11"); checkError(err, "more than 10") != "" {
			t.Error(err)
		}
	}
}
