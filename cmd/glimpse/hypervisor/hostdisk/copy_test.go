package hostdisk_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// qemu-img reads 8 parts of 2 MiB at the same time. The source sends 2,000 blocks per second. Only the first 512 blocks are
// requested one by one.
func TestParallelCopyNeedsFewRequests(t *testing.T) {
	content := newContent(1200)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.SetHoles(true)
		source.Delay = 200 * time.Microsecond
		source.Each = func(uint32) error { time.Sleep(500 * time.Microsecond); return nil }
		s, d := openDisk(t, t.TempDir(), source)
		var next atomic.Int64
		var copying sync.WaitGroup
		for range 8 {
			copying.Go(func() {
				for {
					off := int(next.Add(32)-32) * block
					if off >= len(content) {
						return
					}
					for end := min(off+32*block, len(content)); off < end; off += block {
						if _, isHole := d.FindExtent(t.Context(), int64(off)); !isHole {
							checkRead(t, d, content, off, min(block, end-off))
						}
					}
				}
			})
		}
		copying.Wait()
		testkit.Must(t, d.Close())
		synctest.Wait()
		blocks := 0
		for _, list := range source.Requests() {
			blocks += len(list)
		}
		if n := len(source.Requests()); n > 250 || blocks > 1000 { // 960 blocks have data
			t.Errorf("%d requests for %d blocks", n, blocks)
		}
		if order, _ := source.ReadOrder(t.Context(), hostdisk.Image{ID: imageID}); order != nil {
			t.Errorf("an order with %d blocks is reported", len(order))
		}
		testkit.Must(t, s.Close())
	})
}
