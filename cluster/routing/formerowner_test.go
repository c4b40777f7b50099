package routing

import (
	"testing"
	"testing/synctest"

	"glimpse/cachestore/chunk"
)

// An object gets a new key and new owners when it is hashed. The origin sends nothing again.
func TestNewKeyAfterHashingReadsNoOrigin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := members(24, "a", "b")
		w := settle(t, imageSize, nodes...)
		defer w.close()
		if w.storm(2, ids(nodes)[:2]...) > 0 {
			t.Fatal("the first storm failed")
		}
		w.former = "p:test"
		if w.storm(4, ids(nodes)[20:]...) > 0 {
			t.Fatal("the second storm failed")
		}
		w.once()
	})
}

func (w *simulation) named() chunk.Object {
	o := w.object()
	if w.former != "" {
		o.FormerKey, o.Key = w.former, "c:sha512:test:1"
	}
	return o
}
