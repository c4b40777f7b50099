package hostdisk

import (
	"context"
	"slices"
	"time"
)

const (
	// headStart is the time after Complete in which a guest will probably begin to boot.
	headStart = 30 * time.Second
	// slowHoles is the wait for the holes after which the image is probably not in the caches of the nodes.
	slowHoles = 50 * time.Millisecond
)

// isBooting reports whether the nodes should read ahead for a request. Nova announces a guest some seconds before its
// first read. In this time, the completion would get only one chunk after the other from a slow store.
func (h *history) isBooting(isCompletion bool) bool {
	return h.announced.isWithin(headStart) || !isCompletion && h.bootBegan.isWithin(bootTime)
}

// startNodesEarly makes the nodes read ahead while the completion still waits for the holes. A node finds the holes of
// a qcow2 file in one table after the other, which can take the whole head start.
//
// A node begins to read ahead when it lacks the data of a request. So the request has a few blocks from all over the
// disk, and more of them from its beginning, where most data is.
func (d *Disk) startNodesEarly() {
	if !d.history.announced.isWithin(headStart) {
		return
	}
	ctx, cancel := context.WithTimeout(d.ctx, slowHoles)
	defer cancel()
	d.awaitHoles(ctx)
	if ctx.Err() == nil {
		return
	}
	var blocks []uint32
	for b := d.file.blocks() / 2; b >= blocksPerStep; b /= 2 {
		blocks = append(blocks, b)
	}
	slices.Reverse(blocks)
	d.start(func() { _ = d.fetchAhead(blocks, nil) }) // the completion meets an error by itself
}
