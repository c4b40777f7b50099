//go:build long

package integrity

import (
	"bytes"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A client waits about 27 seconds for its first chunk. No default timeout of a node or of a command may end a download.
func TestColdNodeBehindSlowLinkCutsNoClient(t *testing.T) {
	t.Parallel()
	const byteTime = 8 * time.Second / 5_000_000
	for _, client := range []string{"plain", "node in front", "pull"} {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			var link sync.Mutex
			var sent atomic.Int64
			data, file := testkit.DataBytes(t, 36<<20), filepath.Join(t.TempDir(), "image")
			n, id := coldWebImage(t, data, func(_ int64, part []byte) {
				link.Lock()
				defer link.Unlock()
				time.Sleep(time.Duration(len(part)) * byteTime)
				sent.Add(int64(len(part)))
			})
			if client == "node in front" {
				n = testenv.Glimpse(t, "registry.url="+n.URL(""))
			}
			if client == "pull" {
				nodetest.CommandRunner{T: t, Endpoint: n.URL("")}.MustRun("pull", id, file)
				if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, data) {
					t.Errorf("%d bytes, %v", len(got), err)
				}
			} else {
				testkit.Must(t, os.WriteFile(file, data, 0o600))
				nodetest.On(t, n.API).CheckDownload(id, file)
			}
			if sent.Load() > int64(len(data))*101/100 {
				t.Errorf("the store has sent %d bytes of %d", sent.Load(), len(data))
			}
		})
	}
}
