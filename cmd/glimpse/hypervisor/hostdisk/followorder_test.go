package hostdisk_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// bootWith returns the time and the requests of a boot after the nodes have stored an order. All requests share one
// link.
func bootWith(t *testing.T, content []byte, boot, order []uint32, isFast bool) (took time.Duration, requests int) {
	synctest.Test(t, func(t *testing.T) {
		source, link, blockTime := newSource(content), make(chan struct{}, 1), 5*time.Millisecond
		if source.IsFast, source.Delay = isFast, time.Millisecond; isFast {
			blockTime = 50 * time.Microsecond
		}
		source.Each = func(uint32) error {
			link <- struct{}{}
			time.Sleep(blockTime)
			<-link
			return nil
		}
		testkit.Must(t, source.SaveReadOrder(t.Context(), hostdisk.Image{ID: imageID}, order))
		s, d := openDisk(t, t.TempDir(), source)
		began := time.Now()
		for _, b := range boot {
			checkRead(t, d, content, int(b)*block, 100)
		}
		took, requests = time.Since(began), len(source.Requests())
		testkit.Must(t, s.Close())
	})
	return took, requests
}

// The host can't know that an order is wrong before the guest has read some blocks, so the first steps are lost.
func TestWrongReadOrderCostsOnlyItsFirstSteps(t *testing.T) {
	const lostSteps = 8
	content, boot := make([]byte, 1600*block), bootOrder(600)
	var other []uint32
	for b := range uint32(1000) {
		other = append(other, 600+b)
	}
	slowTime, _ := bootWith(t, content, boot, nil, false)
	_, fastRequests := bootWith(t, content, boot, nil, true)
	for name, order := range map[string][]uint32{
		"short":              other[:100],
		"long":               other,
		"only the beginning": boot[:20],
		"the boot is last":   slices.Concat(other, boot),
	} {
		if took, _ := bootWith(t, content, boot, order, false); took > slowTime+lostSteps*16*5*time.Millisecond {
			t.Errorf("%s, slow link: the boot takes %v, and %v without an order", name, took, slowTime)
		}
		if _, requests := bootWith(t, content, boot, order, true); requests > fastRequests+2*lostSteps {
			t.Errorf("%s, fast link: %d requests, and %d without an order", name, requests, fastRequests)
		}
	}
}

// The guest has another firmware, so it reads another boot loader.
func TestReadOrderIsFollowedAgainAfterUnexpectedReads(t *testing.T) {
	content, order := make([]byte, 1400*block), bootOrder(1200)
	var boot []uint32
	for b := range uint32(40) {
		boot = append(boot, 1200+2*b)
	}
	boot = append(boot, order...)
	if _, requests := bootWith(t, content, boot, order, false); requests > len(boot)/3 {
		t.Errorf("%d requests for %d blocks", requests, len(boot))
	}
}
