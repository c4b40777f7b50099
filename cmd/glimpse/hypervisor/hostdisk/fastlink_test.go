package hostdisk_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// The guest reads 198 of 400 blocks, in runs of three. The last neighbourhood of the disk is incomplete.
func TestNeighboursAreFetchedOnlyForFirstBootOnFastLink(t *testing.T) {
	content, order := newContent(395), bootOrder(400)
	order = slices.DeleteFunc(order, func(b uint32) bool { return b >= 394 })
	for name, c := range map[string]struct {
		isFast, hasOrder, isFull bool
		requests, blocks         int // at most
	}{
		"fast link":        {isFast: true, requests: 25 + 5, blocks: 395},
		"slow link":        {requests: len(order), blocks: len(order)},
		"known read order": {isFast: true, hasOrder: true, requests: len(order), blocks: len(order)},
		"full file system": {isFast: true, isFull: true, requests: len(order), blocks: len(order)},
	} {
		synctest.Test(t, func(t *testing.T) {
			source := newSource(content)
			source.IsFast, source.Delay = c.isFast, 300*time.Microsecond
			source.Each = func(uint32) error { time.Sleep(250 * time.Microsecond); return nil }
			if c.hasOrder {
				testkit.Must(t, source.SaveReadOrder(t.Context(), hostdisk.Image{ID: imageID}, order))
			}
			s, d := openDisk(t, t.TempDir(), source)
			if c.isFull {
				testkit.Must(t, d.FailWrites())
			}
			for _, b := range order {
				checkRead(t, d, content, int(b)*block, block)
			}
			testkit.Must(t, s.Close())
			requests := source.Requests()
			if blocks := len(slices.Concat(requests...)); len(requests) > c.requests+1 || blocks > c.blocks+1 {
				t.Errorf("%s: %d requests for %d blocks", name, len(requests), blocks)
			}
		})
	}
}
