package hostdisk_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
	"glimpse/cmd/glimpse/hypervisor/hostdisk/disktest"
	"glimpse/proxy/formats/holes"
)

// bootCounter counts the requests with and without the mark of a boot.
type bootCounter struct {
	*disktest.Source
	marked, others atomic.Int32
}

func (c *bootCounter) ReadBlocks(
	ctx context.Context, image hostdisk.Image, blocks []uint32, link *imageapi.LinkSpeed,
	each func(uint32, []byte) error,
) error {
	if imageapi.IsBoot(ctx) {
		c.marked.Add(1)
	} else {
		c.others.Add(1)
	}
	return c.Source.ReadBlocks(ctx, image, blocks, link, each)
}

// Nova also touches the images of its running guests from time to time, and a restart continues each completion.
func TestOnlyStartOfCompletionAnnouncesBoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, folder := &bootCounter{Source: newSource(make([]byte, 1000*block))}, t.TempDir()
		source.Delay = 20 * time.Second
		check := func(when string, marked, others int32) {
			t.Helper()
			if m, o := source.marked.Swap(0), source.others.Swap(0); m != marked || o != others {
				t.Errorf("%s: %d requests of a boot, and %d others", when, m, o)
			}
		}
		s, d := openDisk(t, folder, source)
		d.Complete()
		time.Sleep(30 * time.Second)
		check("at the start", 2, 0)
		d.Complete()
		time.Sleep(40 * time.Second)
		check("later", 0, 2)
		testkit.Must(t, s.Close())
		s, d = openDisk(t, folder, source)
		d.Complete()
		time.Sleep(10 * time.Second)
		check("after a restart", 0, 1)
		testkit.Must(t, s.Close())
	})
}

// lateHoles describes the holes after a time.
type lateHoles struct {
	*bootCounter
	delay time.Duration
}

func (l lateHoles) ListHoles(ctx context.Context, image hostdisk.Image) (*holes.Map, error) {
	time.Sleep(l.delay)
	return l.Source.ListHoles(ctx, image)
}

// The disk is one hole, so the completion itself needs no request.
func TestBootIsAnnouncedBeforeLateHolesArrive(t *testing.T) {
	for delay, want := range map[time.Duration]int32{time.Millisecond: 0, time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			source := lateHoles{&bootCounter{Source: newSource(make([]byte, 1000*block))}, delay}
			source.SetHoles(true)
			s, d := openDisk(t, t.TempDir(), source)
			d.Complete()
			time.Sleep(100 * time.Millisecond)
			early := source.marked.Load()
			time.Sleep(time.Minute)
			if blocks := len(countRequested(source.Source)); early != want || blocks > 2 {
				t.Errorf("holes after %v: %d early requests, and %d blocks in all", delay, early, blocks)
			}
			testkit.Must(t, s.Close())
		})
	}
}
