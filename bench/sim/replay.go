package sim

import (
	_ "embed"
	"strings"
)

//go:embed testdata/access.log
var sampleAccessLog string

// Outcome is the result of a simulated cache with one trace.
type Outcome struct {
	Hits float64 // share of the chunk reads that the cache answers
}

// Traces returns the traces that the tests replay.
func Traces() ([]Trace, error) {
	log, err := ReadLog("access log", strings.NewReader(sampleAccessLog), extentSize)
	return []Trace{Popularity(1, 2500), Storms(2, 60), Churn(3, 4000), log}, err
}

// replay replays a trace with a simulated cache.
func replay(t Trace, c cache) Outcome {
	var reads, hits float64
	t.forEachChunk(func(id chunkID) {
		reads++
		if c.read(id) {
			hits++
		}
	})
	return Outcome{Hits: hits / reads}
}
