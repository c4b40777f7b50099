package rawdisk

import (
	"bytes"
	"compress/flate"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
)

// deflated returns data and its compressed form.
func deflated(t testing.TB, level int, data []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := flate.NewWriter(&b, level)
	if err == nil {
		_, err = w.Write(data)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// inflateWithFlate fills p with package flate. This package reads some bits beyond a short code, so it can fail near the end of
// cut input, although all bits for p are there. Then p is the same with any further input.
func inflateWithFlate(p, from []byte) error {
	read := func(p []byte, further ...byte) error {
		_, err := io.ReadFull(flate.NewReader(io.MultiReader(bytes.NewReader(from), bytes.NewReader(further))), p)
		return err
	}
	err := read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) && inflate(make([]byte, len(p)), from) == nil {
		other := make([]byte, len(p))
		if read(p, 0, 0) == nil && read(other, 0xff, 0xff) == nil && bytes.Equal(p, other) {
			return nil
		}
	}
	return err
}

// compareInflate checks that inflate returns the same as package flate.
func compareInflate(t *testing.T, size int, from []byte) {
	t.Helper()
	want, got := make([]byte, size), make([]byte, size)
	wantErr := inflateWithFlate(want, from)
	err := inflate(got, from)
	if (err == nil) != (wantErr == nil) || err == nil && !bytes.Equal(got, want) {
		t.Fatalf("%d bytes: %v, want %v", size, err, wantErr)
	}
}

func samples() (all [][]byte) {
	r := rand.New(rand.NewPCG(1, 2))
	for _, symbols := range []int{1, 2, 7, 90, 256} {
		for _, size := range []int{1, 100, 65536} {
			b := make([]byte, size)
			for i := range b {
				b[i] = byte(min(r.IntN(symbols), r.IntN(symbols), r.IntN(symbols)))
				if i > 300 && r.IntN(40) == 0 {
					copy(b[i-20:i], b[i-20-r.IntN(270):])
				}
			}
			all = append(all, b)
		}
	}
	return all
}

func TestInflateReturnsTheSameAsPackageFlate(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for _, data := range samples() {
		for _, level := range []int{flate.HuffmanOnly, flate.NoCompression, flate.BestSpeed, flate.BestCompression} {
			from := deflated(t, level, data)
			compareInflate(t, len(data), from)
			compareInflate(t, len(data), append(bytes.Clone(from), "padding"...))
			compareInflate(t, len(data)/2, from)
			compareInflate(t, len(data)+1, from)
			compareInflate(t, len(data), from[:len(from)/2])
			compareInflate(t, len(data)/4, from[:len(from)/2])
			for missing := range min(12, len(from)) { // the zeros after the input must not pass for data
				compareInflate(t, len(data), from[:len(from)-missing])
			}
			for range 6 {
				damaged := bytes.Clone(from)
				damaged[r.IntN(min(len(from), 200))] ^= 1 << r.IntN(8)
				compareInflate(t, len(data), damaged)
			}
		}
	}
}

// Empty blocks of 10 bits would otherwise keep a processor busy for a minute per cluster.
func TestInflateKeepsFixedCodes(t *testing.T) {
	var f inflater
	block, p := []byte{0x4b, 0x04, 0x00}, make([]byte, 1) // the text "a"
	if err := f.inflate(p, block); err != nil || p[0] != 'a' {
		t.Fatalf("%q, %v", p, err)
	}
	clear(f.literals[:])
	if f.inflate(p, block) == nil {
		t.Error("the codes were computed again")
	}
}

func FuzzInflate(f *testing.F) {
	for _, data := range samples() {
		f.Add(deflated(f, flate.BestCompression, data[:min(len(data), 2000)]), uint16(len(data)))
	}
	f.Fuzz(func(t *testing.T, from []byte, size uint16) { compareInflate(t, int(size), from) })
}
