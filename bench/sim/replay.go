package sim

// Outcome is the result of a simulated cache with one trace.
type Outcome struct {
	Hits float64 // share of the chunk reads that the cache answers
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
