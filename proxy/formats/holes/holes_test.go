package holes

import (
	"errors"
	"math"
	"testing"
)

func newMap(t *testing.T, limit uint32, parts ...[]byte) *Map {
	t.Helper()
	var m Map
	for _, b := range parts {
		if err := m.Append(b, limit); err != nil {
			t.Fatal(err)
		}
	}
	return &m
}

func encode(runs ...uint32) []byte {
	var r Runs
	for i, n := range runs {
		r.Add(n, i%2 == 1)
	}
	return r.Encode()
}

func TestMapFindsHolesAcrossParts(t *testing.T) {
	const last = 1 << 28 // of a disk with 16 TiB
	m := newMap(t, last+1, encode(3, 2), encode(0, 5, 1), encode(0, last-11, 1))
	for range 2 {
		for _, c := range []struct {
			block, end uint32
			isHole     bool
		}{{0, 3, false}, {3, 10, true}, {9, 10, true}, {10, 11, false}, {11, last, true}, {last - 1, last, true}, {last, math.MaxUint32, false}} {
			if end, isHole := m.Find(c.block); end != c.end || isHole != c.isHole {
				t.Errorf("block %d: %d %v, want %d %v", c.block, end, isHole, c.end, c.isHole)
			}
		}
		b := m.Encode()
		if len(b) > 20 {
			t.Errorf("%d bytes for two holes", len(b))
		}
		m = newMap(t, last+1, b)
	}
	if end, isHole := (*Map)(nil).Find(7); isHole || end != math.MaxUint32 {
		t.Errorf("no map: %d %v", end, isHole)
	}
}

func TestMapWithManyHolesKeepsTheLongOnes(t *testing.T) {
	var r Runs
	for i := range uint32(3 * maxHoles) {
		r.Add(1, false)
		r.Add(1, true)
		if i%maxHoles == 0 {
			r.Add(1000, true)
		}
	}
	m := newMap(t, math.MaxUint32, r.Encode())
	if len(m.holes) > maxHoles || cap(m.holes) > maxHoles*5/4 {
		t.Errorf("%d holes, memory for %d", len(m.holes), cap(m.holes))
	}
	for i := range uint32(3) {
		first := i * (2*maxHoles + 1000)
		if _, isHole := m.Find(first + 500); !isHole {
			t.Errorf("the long hole at %d is missing", first)
		}
		if _, isHole := m.Find(first); isHole {
			t.Errorf("block %d has data", first)
		}
	}
}

func TestDamagedDescriptionIsRefused(t *testing.T) {
	good := encode(3, 2, 1)
	bad := map[string][]byte{"empty": {}, "only a checksum": {0, 0, 0, 0}, "cut": good[:len(good)-1], "no blocks": encode(0), "more blocks than the disk": encode(4, 3)}
	for i := range good {
		b := append([]byte{}, good...)
		b[i] ^= 1
		bad["a wrong bit in byte "+string(rune('0'+i))] = b
	}
	for name, b := range bad {
		if err := new(Map).Append(b, 6); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzAppend(f *testing.F) {
	f.Add([]byte{3, 2, 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		r := Runs{}
		r.encoded = b
		var m Map
		if m.Append(r.Encode(), 1000) == nil && m.Known() > 1000 {
			t.Errorf("%d blocks", m.Known())
		}
	})
}
