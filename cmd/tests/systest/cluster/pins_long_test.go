//go:build long

package cluster

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// Clients read other images that need more space than the disk cache has. The pinned image can
// still be read without its store.
func TestPinnedImageIsNotEvicted(t *testing.T) {
	const size = 32 << 20
	n := testenv.Glimpse(t, "stores.main.cache=on", "cache.memory.size=32MiB", "cache.disk.size=128MiB")
	file := filepath.Join(t.TempDir(), "image")
	upload := func() (string, []byte) {
		data := testkit.DataBytes(t, size)
		testkit.Must(t, os.WriteFile(file, data, 0o600))
		id := nodetest.On(t, n.API).Create("x", "raw")
		nodetest.On(t, n.API).Upload(id, file)
		return id, data
	}
	read := func(id string) string {
		code, got := nodetest.On(t, n.API).Text("GET", "/v2/images/"+id+"/file", "")
		if code != 200 {
			t.Fatalf("%d %.200s", code, got)
		}
		return got
	}
	pinned, data := upload()
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "pin", pinned}, n.Args()...)...)
	testkit.WaitUntil(t, "pinned data", func() bool {
		return nodetest.ReadMetric(t, n, "glimpse_cache_pinned_bytes") >= size
	})
	// The command has also queued the image. A later read would bring evicted data back.
	testkit.WaitUntil(t, "an empty queue", func() bool {
		_, body := nodetest.On(t, n.API).Text("GET", "/v2/cache", "")
		return strings.Contains(body, `"queued_images":[]`)
	})
	for range 8 {
		id, _ := upload()
		for range 3 {
			read(id)
		}
	}
	if nodetest.ReadMetric(t, n, `glimpse_cache_evicted_bytes_total{tier="disk"}`) < size {
		t.Error("the disk cache has evicted less than one image, so this test proves nothing")
	}
	fromStore := func() float64 { return nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="origin"}`) }
	before := fromStore()
	if got := read(pinned); !bytes.Equal([]byte(got), data) || fromStore() != before {
		t.Errorf("read %d bytes of the pinned image, %.0f of them from the store", len(got), fromStore()-before)
	}
}
