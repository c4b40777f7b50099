package api

import (
	"sync"
	"time"
)

// A rate is that of the last rateWindow, from a sample in each rateStep.
const rateWindow, rateStep = 10 * time.Second, time.Second

// recentRate measures a transfer. A slow client takes its data in bursts, which can be more than rateWindow apart. So
// the rate is measured from one burst to another, and the usual pause between two bursts does not lower it.
type recentRate struct {
	mu      sync.Mutex
	samples []progressSample // only those with new bytes, the oldest first
}

type progressSample struct {
	age   time.Duration
	bytes int64
}

// add takes the bytes of a transfer so far. done never falls. During an unusual pause, idle replaces the rate.
func (r *recentRate) add(age time.Duration, bytes int64) (done, perSecond int64, idle time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.samples == nil {
		r.samples = []progressSample{{}}
	}
	if n := len(r.samples); bytes > r.samples[n-1].bytes {
		if n > 1 && r.samples[n-1].age-r.samples[n-2].age < rateStep/2 { // frequent calls need no more memory
			r.samples = r.samples[:n-1]
		}
		r.samples = append(r.samples, progressSample{age, bytes})
	}
	for len(r.samples) > 2 && r.samples[1].age <= age-rateWindow {
		r.samples = r.samples[1:]
	}
	first, last := r.samples[0], r.samples[len(r.samples)-1]
	span, paused := last.age-first.age, age-last.age
	usual := span / time.Duration(max(1, len(r.samples)-1))
	if paused >= max(rateWindow, 2*usual) {
		return last.bytes, 0, paused
	}
	span = max(span+max(0, paused-usual), rateStep/10)
	return last.bytes, int64(float64(last.bytes-first.bytes) / span.Seconds()), 0
}
