package main

import (
	"testing"
	"time"

	"glimpse/cmd/glimpse/internal/storage"
)

func TestImageThatIsNamedTwiceIsCopiedOnce(t *testing.T) {
	b := t.TempDir()
	s := startWithTwoFolders(t, t.TempDir(), b)
	id := s.push("--name one", 3000)
	s.operator("store copy --to b one one one", 0, "1 copied, 2 already in the store")
	expectFiles(t, b, id, 1)
}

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
