package hostdisk

import (
	"context"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// Each of the streams fetches steps of the read order. Small steps keep the blocks in order, and
	// several streams hide the latency of the requests.
	readAheadStreams = 4
	readAheadStep    = 16
	// maxReadAheadStep is the size of the last steps, so that a long order needs few requests.
	maxReadAheadStep = 128
	orderTimeout     = 10 * time.Second
	maxYield         = 10 * time.Millisecond
	// maxDoubt is the surplus of unexpected blocks at which the streams pause.
	maxDoubt = 8
	// orderTolerance is the number of places by which a guest may be ahead of the read order at its start.
	orderTolerance = 256
)

// forecast compares the reads of guests with the read order of earlier boots. The order can be wrong, for example if a
// guest has moved to the host that reported it. Its blocks would then take the link away from the guests. Disk.mu
// guards a forecast.
type forecast struct {
	places  map[uint32]int // of the blocks in the order; nil unless the streams run
	read    int            // blocks of data that guests have read
	doubt   int            // rises with each unexpected block, and falls with each expected one
	trusted chan struct{}  // wakes the streams
}

// has reports whether the order has a block so early that a guest could need it now.
func (f *forecast) has(b uint32) bool {
	place, ok := f.places[b]
	return ok && place < 2*f.read+orderTolerance
}

// expects reports whether the streams fetch a block and those that the guest needs next.
func (f *forecast) expects(b uint32) bool { return f.doubt < maxDoubt && f.has(b) }

// note counts the first read of a block of data.
func (f *forecast) note(b uint32) {
	f.read++
	switch {
	case f.places == nil:
	case f.has(b):
		f.doubt = max(f.doubt-1, 0)
		pause.Wake(f.trusted)
	default:
		f.doubt = min(f.doubt+1, 2*maxDoubt)
	}
}

func (d *Disk) setForecast(places map[uint32]int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.history.forecast.places, d.history.forecast.trusted = places, make(chan struct{}, 1)
}

// awaitTrust waits while guests read other blocks than those of the order. It gives up after the time of a boot.
func (d *Disk) awaitTrust() error {
	ctx, cancel := context.WithTimeout(d.ctx, bootTime)
	defer cancel()
	for {
		d.mu.Lock()
		f := d.history.forecast
		d.mu.Unlock()
		if f.doubt < maxDoubt {
			return ctx.Err()
		}
		if err := pause.Until(ctx, f.trusted); err != nil {
			return err
		}
	}
}

// followReadOrder fetches the blocks that guests have read in earlier boots.
func (d *Disk) followReadOrder() {
	ctx, cancel := context.WithTimeout(d.ctx, orderTimeout)
	defer cancel()
	order, err := d.store.config.Source.ReadOrder(ctx, d.image)
	if err != nil {
		d.warn("the read order is not available", err)
	}
	if len(order) == 0 {
		return
	}
	places := make(map[uint32]int, len(order))
	for i, b := range slices.Backward(order) { // the first place of a block counts
		places[b] = i
	}
	d.setForecast(places)
	defer d.setForecast(nil)
	var streams sync.WaitGroup
	defer streams.Wait()
	steps := make(chan []uint32)
	defer close(steps)
	for range readAheadStreams {
		streams.Go(func() {
			for step := range steps {
				_ = d.fetchAhead(step, nil) // after an error, guests fetch the missing blocks themselves
			}
		})
	}
	var step []uint32
	for i, b := range order {
		if b < d.file.blocks() && !d.file.isHole(b) {
			step = append(step, b)
		}
		if len(step) < min(max(readAheadStep, i/64), maxReadAheadStep) && i < len(order)-1 {
			continue
		}
		d.yieldToReads()
		if d.awaitTrust() != nil {
			return
		}
		steps <- step // the requests of the streams end with the disk
		step = nil
	}
}

// yieldToReads waits a moment for running requests of guests. Many guests together must not stop the
// read-ahead.
func (d *Disk) yieldToReads() {
	ctx, cancel := context.WithTimeout(d.ctx, maxYield)
	defer cancel()
	_ = d.store.reads.awaitQuiet(ctx, 0)
}
