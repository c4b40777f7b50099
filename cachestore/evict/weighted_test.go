package evict

import (
	"testing"
	"testing/synctest"
	"time"

	"glimpse/cachestore/chunk"
)

func TestKindFollowsUses(t *testing.T) {
	upload, read := Use{Purpose: chunk.ForLater, Role: chunk.Owned}, Use{Reads: chunk.OneRead}
	snapshot, second := Use{Purpose: chunk.ForArchive}, Use{Purpose: chunk.ForPopular, Role: chunk.FurtherCopy}
	notOwner, block := Use{Role: chunk.FurtherCopy}, Use{Reads: chunk.OneRead / 64}
	for name, c := range map[string]struct {
		uses []Use
		want uint8
	}{
		"restored snapshot":               {[]Use{snapshot, read}, ownedNew},
		"snapshot with popular content":   {[]Use{read, read, snapshot}, ownedRead2},
		"upload before its owner has it":  {[]Use{upload, notOwner, read}, ownedNew},
		"upload that its owner has taken": {[]Use{upload, {Role: chunk.FurtherCopy, IsPassedOn: true}}, copyNew},
		"former owner":                    {[]Use{upload, read, read, notOwner}, copyRead2},
		"passes of the replicator":        {[]Use{second, second, second, second, second, notOwner}, secondCopy},
		"second copy after a failure":     {[]Use{second, {Role: chunk.Owned}}, ownedRead2},
		"zone copy from a drained node":   {[]Use{{Purpose: chunk.ForPopular, Role: chunk.Standby}}, standbyRead2},
		"guests that read one block":      {[]Use{block, block, block}, ownedRead2},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := NewWeighted(func(a, b int) bool { return a == b })
			w.Insert(1, 1)
			for _, u := range c.uses {
				w.Touch(1, u)
				time.Sleep(time.Hour)
			}
			if h, _, _ := w.Lookup(1); w.queues[c.want].len != 1 {
				t.Errorf("%s: kind %d, want %d", name, h.kind(), c.want)
			}
		})
	}
}

func TestWantedSecondCopiesDoNotReplaceEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewWeighted(func(a, b int) bool { return a == b })
		second := Use{Purpose: chunk.ForPopular, Role: chunk.FurtherCopy}
		w.Insert(1, 1)
		for idle, want := range map[time.Duration]bool{time.Minute: false, 10 * time.Minute: true} {
			w.Touch(1, second)
			time.Sleep(idle)
			if _, got := w.Victim(NewcomerAt(2, second), func(int) bool { return false }); got != want {
				t.Errorf("a second copy is replaced after %s: %v", idle, got)
			}
		}
	})
}
