package origin

import (
	"bytes"
	"slices"
	"testing"

	"glimpse/bench/testkit"
)

func TestTransferDoesNotReadLongHoles(t *testing.T) {
	p := newPair(t, nil)
	const size = 20*64 + 10
	data := make([]byte, size)
	for _, at := range []int{0, 8 * 64, 10 * 64} { // between holes of 7, 1 and 10 chunks
		data[at] = 1
	}
	for hashed, want := range map[bool][]int64{false: {0}, true: {0, 8 * 64}} {
		m := p.twice(data, hashed)
		r, err := p.ResolveLocation(t.Context(), m, m.Locations[0])
		testkit.Must(t, err)
		p.heavy.Offsets, p.heavy.BytesRead = nil, 0
		var b bytes.Buffer
		n, err := p.Transfer(t.Context(), r, &b)
		if n != size || err != nil || !bytes.Equal(b.Bytes(), data) {
			t.Errorf("hashed %v: %d bytes, %v", hashed, n, err)
		}
		if got := p.heavy.BytesRead; !slices.Equal(p.heavy.Offsets, want) || hashed && got != 4*64 {
			t.Errorf("hashed %v: reads at %d, %d bytes", hashed, p.heavy.Offsets, got)
		}
	}
}
