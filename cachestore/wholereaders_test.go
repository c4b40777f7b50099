package cachestore

import (
	"io"
	"testing"
	"testing/synctest"

	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

func TestDiskKeepsDataOfSeveralDownloads(t *testing.T) {
	const chunks = 12
	for otherLength, want := range map[int64]bool{-1: true, 5 * 64 * kib: false} {
		synctest.Test(t, func(t *testing.T) {
			peers := &origin{data: randomImage(chunks * 64 * kib)}
			s, o := openStore(t, testConfig(24), newFakeDisk()), testObject(peers.data)
			never := func(chunk.Object, int) bool { return false }
			client := s.NewLevelWithRemote("client", s.NewLevel("zone", nil), Remote{Source: peers, Owns: never, KeepOnDisk: never, Storms: true})
			other, err := client.Open(t.Context(), o, 0, otherLength)
			testkit.Must(t, err)
			first, err := client.Open(t.Context(), o, 0, -1)
			testkit.Must(t, err)
			_, err = first.WriteTo(io.Discard)
			testkit.Must(t, err)
			synctest.Wait()
			first.Close()
			other.Close()
			if _, _, _, got := s.disk.tier.Lookup(o.Key, chunks-1); got != want || len(client.whole.byKey) > 0 {
				t.Errorf("beside a read of %d bytes: on disk %v, readers left %v", otherLength, got, client.whole.byKey)
			}
		})
	}
}
