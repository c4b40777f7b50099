package commands

import (
	"runtime"
	"runtime/metrics"
	"testing"

	"glimpse/bench/testkit"
)

func TestFirstCollectionRestoresTheUsualPace(t *testing.T) {
	percent := func() uint64 {
		sample := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(sample)
		return sample[0].Value.Uint64()
	}
	usual := percent()
	postponeFirstCollection()
	testkit.WaitUntil(t, "the collector has its usual pace", func() bool {
		runtime.GC()
		return percent() == usual
	})
}
