package routing

import (
	"testing"
	"testing/synctest"

	"glimpse/cachestore/chunk"
)

func TestNewExtentBecomesPopularAfterManyOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Router{popularity: newPopularity()}
		for i := range 8 * maxPopularExtents {
			r.RecordRead(chunk.Object{Key: "old"}, i/8)
		}
		for i := range 4 {
			r.RecordRead(chunk.Object{Key: "new"}, i%2)
		}
		for i := range 2 {
			if !r.IsPopular(chunk.Object{Key: "new"}, i) {
				t.Errorf("extent %d is not popular after two reads", i)
			}
		}
	})
}
