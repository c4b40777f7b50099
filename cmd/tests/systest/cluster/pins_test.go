package cluster

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// The cache gets a file of uses from the time before the pin, like a file of 0.8.0. So only the database knows the pin.
func TestPinnedImageSurvivesStartWithSmallerCache(t *testing.T) {
	const size, cached = 8 << 20, `glimpse_cache_bytes{tier="disk"}`
	dir, file := t.TempDir(), filepath.Join(t.TempDir(), "image")
	n := testenv.Glimpse(t, "stores.main.cache=on", "cache.disk.path="+dir, "cache.disk.size=128MiB")
	read := func(id string) {
		if code, got := nodetest.On(t, n.API).Text("GET", "/v2/images/"+id+"/file", ""); code != 200 ||
			len(got) != size {
			t.Fatalf("%d %.200s", code, got)
		}
	}
	var ids []string
	for i := range 5 {
		testkit.Must(t, os.WriteFile(file, testkit.DataBytes(t, size), 0o600))
		ids = append(ids, nodetest.On(t, n.API).Create("x", "raw"))
		nodetest.On(t, n.API).Upload(ids[i], file)
		for range min(3, 3*i) { // all images but the first one are popular
			read(ids[i])
		}
	}
	n.Stop()
	uses, err := os.ReadFile(filepath.Join(dir, "uses"))
	testkit.Must(t, err)
	n.Start()
	testenv.Run(t, nil, testenv.Binary(t), append([]string{"cache", "pin", ids[0]}, n.Args()...)...)
	testkit.WaitUntil(t, "an empty queue", func() bool { // else the queue would bring evicted data back
		_, body := nodetest.On(t, n.API).Text("GET", "/v2/cache", "")
		return strings.Contains(body, `"queued_images":[]`)
	})
	n.Stop()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "uses"), uses, 0o600))

	n.Start("cache.disk.size=24MiB")
	testkit.WaitUntil(t, "a smaller cache", func() bool { return nodetest.ReadMetric(t, n, cached) <= 24<<20 })
	read(ids[0])
	if got := nodetest.ReadMetric(t, n, `glimpse_sent_bytes_total{tier="origin"}`); got != 0 {
		t.Errorf("the store has sent %.0f bytes of the pinned image", got)
	}
}
