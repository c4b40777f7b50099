package push

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"glimpse/bench/fakekeystone"
	"glimpse/cmd/glimpse/client/imageapi"
)

// startKeystone starts a server that issues the tokens 1, 2, and so on.
func startKeystone(t *testing.T) {
	t.Helper()
	url := new(fakekeystone.Keystone).Start(t)
	for name, v := range map[string]string{
		"OS_AUTH_URL": url + "/v3", "OS_USERNAME": "u", "OS_PASSWORD": "p", "OS_PROJECT_NAME": "x",
		"OS_USER_DOMAIN_NAME": "d", "OS_PROJECT_DOMAIN_NAME": "d",
	} {
		t.Setenv(name, v)
	}
}

// If the token expires before or during an upload, the push renews it once and sends the
// data again. It can't do that for a stream after the first read.
func TestExpiredTokenIsRenewedDuringUpload(t *testing.T) {
	data := bytes.Repeat([]byte("data"), 4<<20)
	for name, c := range map[string]struct {
		reads      int64 // bytes that the service reads before it answers 401
		validToken string
		streamCode imageapi.Code
	}{
		"after one byte":     {1, "2", imageapi.NotAllowed},
		"during the data":    {1 << 20, "2", imageapi.NotAllowed},
		"after the data":     {int64(len(data)), "2", imageapi.NotAllowed},
		"all tokens refused": {0, "never", imageapi.NotAllowed},
	} {
		for _, stream := range []bool{false, true} {
			t.Run(fmt.Sprint(name, stream), func(t *testing.T) {
				startKeystone(t)
				s := newService(t, nil, func(b []byte) []byte { return b })
				s.put = func(w http.ResponseWriter, r *http.Request, _ int) bool {
					if r.Header.Get("X-Auth-Token") == c.validToken {
						return false
					}
					// The response arrives while the client is still sending.
					_ = http.NewResponseController(w).EnableFullDuplex()
					_, _ = io.CopyN(io.Discard, r.Body, c.reads)
					w.WriteHeader(http.StatusUnauthorized)
					w.(http.Flusher).Flush()
					if c.reads > 0 {
						_, _ = io.Copy(io.Discard, r.Body)
					}
					return true
				}
				p := s.newPush(t, data, stream)
				var progress atomic.Int64
				p.Progress = func(n int64) { progress.Add(n) }
				want := c.streamCode
				if !stream && c.validToken == "2" {
					want = 0
				}
				m, _, err := p.Run(t.Context())
				if imageapi.CodeOf(err) != want || (err == nil) != (want == 0) || want != 0 && c.validToken == "2" && !strings.Contains(err.Error(), "standard input") {
					t.Errorf("%v", err)
				}
				left, sent := s.remainingImages(), int64(0)
				if err == nil {
					sent = int64(len(data))
				}
				if len(s.created) != 1 || (len(left) == 1) != (err == nil) || err == nil && !bytes.Equal(s.data[m.ID], data) || progress.Load() != sent {
					t.Errorf("created %v, remaining %v, %d bytes of progress", s.created, left, progress.Load())
				}
				if s.calls[1] != 2 && want == 0 || s.calls[1] > 2 {
					t.Errorf("%d uploads", s.calls[1])
				}
			})
		}
	}
}
