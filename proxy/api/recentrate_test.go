package api

import (
	"testing"
	"time"
)

func TestRateIsThatOfTheLastSeconds(t *testing.T) {
	const fast, slow = 50 << 20, 20 << 10
	for _, burst := range []int64{1, 3, 19, 60} { // seconds between two reads that open the client's window
		var r recentRate
		var bytes, second int64
		step := func(n int64) (rate int64, idle time.Duration) {
			bytes, second = bytes+n, second+1
			_, rate, idle = r.add(time.Duration(second)*time.Second, bytes)
			return rate, idle
		}
		for range 30 {
			if rate, _ := step(fast); rate != fast {
				t.Fatalf("%d bytes per second, want %d", rate, fast)
			}
		}
		for i := int64(1); i <= 300; i++ {
			rate, idle := step(map[bool]int64{true: burst * slow}[i%burst == 0])
			if i >= max(10, burst) && (rate != slow || idle != 0) {
				t.Fatalf("bursts every %d s: %d bytes per second and idle for %s after %d s", burst, rate, idle, i)
			}
		}
		for range 119 {
			step(0)
		}
		if rate, idle := step(0); rate != 0 || idle < 2*time.Minute {
			t.Errorf("a client that has stopped has %d bytes per second, and is idle for %s", rate, idle)
		}
	}
}

func TestFrequentMeasurementsNeedLittleMemory(t *testing.T) {
	var r recentRate
	for ms := int64(1); ms <= 60_000; ms++ {
		_, rate, _ := r.add(time.Duration(ms)*time.Millisecond, ms*1000)
		if len(r.samples) > 25 || ms > 100 && (rate < 999_000 || rate > 1_001_000) {
			t.Fatalf("%d samples and %d bytes per second after %d ms", len(r.samples), rate, ms)
		}
	}
}
