package rawdisk

import (
	"testing"

	"glimpse/cachestore/chunk"
)

func TestNewBlocksAreCachedAfterManyPopularOnes(t *testing.T) {
	c := NewCache()
	defer c.Close()
	block, decoded := make([]byte, BlockSize), 0
	read := func(file chunk.Key, blocks, times int) {
		for i := range blocks * times {
			_, err := c.load(t.Context(), entryKey{file, plainBlock, int64(i / times)}, func() ([]byte, error) {
				decoded++
				return block, nil
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	const capacity = cacheSize / BlockSize
	read("old", capacity+100, 8)
	decoded = 0
	read("new", capacity/2, 1)
	read("new", capacity/2, 1)
	if decoded != capacity/2 {
		t.Errorf("two boots with %d new blocks have decoded %d", capacity/2, decoded)
	}
}
