package compression

import (
	"bytes"
	"io"
	"testing"

	"glimpse/bench/testkit"

	"pgregory.net/rapid"
)

func TestFrameWithAnyEffortsHasItsData(t *testing.T) {
	text := bytes.Repeat([]byte("some words, and some other words. "), 1<<15)
	sources := [][]byte{make([]byte, 1<<20), testkit.Bytes(1 << 20), text}
	testkit.Property(t, func(t *rapid.T) {
		frame, sum := BeginFrame()
		var data []byte
		for range rapid.IntRange(0, 5).Draw(t, "blocks") {
			start := len(data)
			for range rapid.IntRange(1, 3).Draw(t, "pieces") {
				n := rapid.SampledFrom([]int{0, 1, 777, maxZstdBlock, maxZstdBlock + 1, 600 << 10}).Draw(t, "size")
				data = append(data, sources[rapid.IntRange(0, 2).Draw(t, "source")][:n]...)
			}
			var err error
			frame, err = AppendBlocks(frame, data[start:], Effort(rapid.IntRange(0, 2).Draw(t, "effort")))
			testkit.Must(t, err)
		}
		sum.Write(data)
		got, err := io.ReadAll(Decode(bytes.NewReader(EndFrame(frame, sum)), int64(len(data)), nil))
		if err != nil || !bytes.Equal(got, data) {
			t.Fatalf("%d of %d bytes, %v", len(got), len(data), err)
		}
	})
}
