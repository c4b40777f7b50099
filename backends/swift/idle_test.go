package swift

import (
	"net/http"
	"sync"
	"testing"

	"glimpse/bench/testkit"
)

// Swift closes a connection after it has refused a body. The client still considers the
// connection idle. The next request must use another connection without an error.
func TestClosedIdleConnectionIsReplaced(t *testing.T) {
	var mu sync.Mutex
	used, closed := map[string]bool{}, 0
	s, _ := startFaultyServer(t, func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		again := used[r.RemoteAddr]
		used[r.RemoteAddr] = true
		if again {
			closed++
		}
		mu.Unlock()
		if again {
			if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
				conn.Close()
			}
			return
		}
		w.WriteHeader(http.StatusCreated)
	})
	p, err := s.ownObject(t.Context(), "id")
	testkit.Must(t, err)
	for _, method := range []string{http.MethodPut, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodPut} {
		c := request{method: method, container: p.container, object: "id"}
		s.config.Retries = 0
		if method == http.MethodPut {
			s.config.Retries = 1 // the HTTP client does not repeat a request if the server closes the connection during its body
			c.body = [][]byte{[]byte("some"), []byte("bytes")}
		}
		if _, err := s.retryRequest(t.Context(), p, c); err != nil {
			t.Errorf("%s: %v", method, err)
		}
	}
	mu.Lock()
	defer mu.Unlock()
	if closed == 0 {
		t.Error("no connection was reused")
	}
	t.Logf("%d connections were closed under a request", closed)
}
