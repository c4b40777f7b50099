package storework

import (
	"testing"
	"time"

	"glimpse/cmd/glimpse/node/storage"
)

func TestNoMoveIsDueBeforeFormerOnes(t *testing.T) {
	var m mover
	for _, second := range []int64{2, 1, 3} {
		m.enqueue(storage.Move{Due: time.Unix(second, 0)})
	}
	for i, want := range []int64{2, 2, 3} {
		if got := m.queue[i].Due.Unix(); got != want {
			t.Errorf("move %d is due at %d, want %d", i, got, want)
		}
	}
}
