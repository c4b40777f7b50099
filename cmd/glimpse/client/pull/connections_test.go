package pull

import (
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"glimpse/bench/testkit"
)

func TestSlowConnectionsAreRecognized(t *testing.T) {
	for _, c := range []struct {
		connections int
		bytes       int64
		want        bool
	}{
		{1, 0, true},
		{1, fastConnection - 1, true},
		{1, fastConnection, false},
		{3, 2 * fastConnection, true},
		{3, 3 * fastConnection, false},
	} {
		if got := areSlow(c.connections, c.bytes, time.Second); got != c.want {
			t.Errorf("%d connections received %d bytes: slow %v, want %v", c.connections, c.bytes, got, c.want)
		}
	}
}

// The server sends nothing before all connections are open.
func TestSlowDownloadUsesAllConnections(t *testing.T) {
	o := newTestImage(t, imageSize, 1)
	all := make(chan struct{})
	c, _ := o.config(o.serve(func(s *server, _ http.ResponseWriter, r *http.Request, _ []byte) bool {
		if s.faults.Add(1) == 4 {
			close(all)
		}
		select {
		case <-all:
		case <-r.Context().Done():
		}
		return false
	}))
	c.Streams, c.StallTimeout, c.GiveUpTimeout = 4, 20*time.Second, 20*time.Second
	out := filepath.Join(t.TempDir(), "out")
	_, err := c.DownloadToFile(t.Context(), out)
	testkit.Must(t, err)
	o.checkFile(out)
}
