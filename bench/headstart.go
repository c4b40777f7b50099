package main

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"glimpse/registry/base/pause"
)

// headStart is the time between Nova's touch of an image, which starts the transfer, and the first read of the guest.
// TestCloud of cmd/dev/localcloud logs this time.
const headStart = 2 * time.Second

var headStartMeaning = fmt.Sprintf("With a head start, the image is touched under `glimpse mount` %v before the "+
	"first read, as Nova does. This time is not counted.", headStart)

// bootWithHeadStart returns the seconds that the first guest of an image waits on a new host with Nova. It stops the
// node before the host can report the read order: the next boot would then be no first boot.
func (b *boots) bootWithHeadStart(g *glimpse, endpoint, id string) float64 {
	disk, stop := b.mount(endpoint, id)
	defer os.RemoveAll(filepath.Join(disk, "../../disks"))
	defer stop()
	f, err := os.Open(disk)
	b.check(err)
	defer f.Close() // the host reports after the last close
	defer g.stop()
	_, err = f.ReadAt(make([]byte, 256<<10), 0) // Nova inspects the format
	b.check(err)
	b.check(os.Chtimes(disk, time.Now(), time.Now()))
	b.check(pause.For(b.ctx, headStart))
	return b.bootGuest(func() (string, func()) { return disk, func() {} }, b.reads).Seconds()
}
