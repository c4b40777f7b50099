//go:build !race

package lossy

import "testing"

// Ristretto collects reads in a sync.Pool. The race detector drops the values of pools, so that no read is counted.
func TestPopularValuesOutliveManyNewOnes(t *testing.T) {
	c := newTestCache(t, 100_000)
	value := string(make([]byte, 1000))
	missed := 0
	for i := range 3000 {
		if _, ok := c.Get(-1); !ok {
			missed++
			c.Set(-1, value)
		}
		countReads(c, -1)
		c.Set(i, value)
	}
	if missed > 10 { // the queue alone would lose it 40 times
		t.Errorf("a value that is read between all others was missing %d times", missed)
	}
}
