package operations

import (
	"bytes"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// withHash adds the hash that Glance has computed to a record.
func withHash(data []byte) func(*image.Image) {
	sum := sha512.Sum512(data)
	algorithm, value := "sha512", hex.EncodeToString(sum[:])
	return func(m *image.Image) { m.HashAlgo, m.HashValue = &algorithm, &value }
}

// readPart reads ten bytes, so that the location gets a pin but no manifest.
func (b *bench) readPart(m image.Image) Data {
	b.t.Helper()
	d, err := b.Downloader.Data(b.t.Context(), m)
	testkit.Must(b.t, err)
	body, err := d.Open(b.t.Context(), 0, 10)
	testkit.Must(b.t, err)
	if err := body.Close(); err != nil {
		b.t.Error(err)
	}
	return d
}

// A copy of the store can have other validators for the same data.
func TestSameDataWithNewValidatorIsRead(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(1000)
	m := b.foreign(data, withHash(data))
	before := b.readPart(m)
	for range 2 { // afterwards, a manifest proves the data
		b.store.Replace(m.ID, data)
		if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	body, err := before.Open(t.Context(), 500, 500)
	if err != nil {
		t.Fatalf("a reader that began earlier: %v", err)
	}
	defer body.Close()
	var got bytes.Buffer
	if _, err := body.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), data[500:]) {
		t.Errorf("a reader that began earlier: %d bytes, %v", got.Len(), err)
	}
}

func TestOtherDataIsNotServed(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(1001)
	m := b.foreign(data[1:], withHash(data[1:]))
	b.readPart(m)
	b.store.Replace(m.ID, data[:1000])
	for range 2 {
		if got, err := b.read(m); !errors.Is(err, origin.ErrBadData) && !errors.Is(err, backends.ErrChanged) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	if p, ok, err := b.reg.LoadPin(t.Context(), m.Locations[0].ID); err != nil || !ok || !p.Corrupt {
		t.Errorf("the registry has %+v, %v", p, err)
	}
}

// Nothing shows whether the new data is the same. So readers get either version, but no mix.
func TestChangedDataWithoutHashIsNotMixed(t *testing.T) {
	b := newBench(t, nil)
	data := backendtest.MakeData(1001)
	m := b.foreign(data[1:], nil)
	before := b.readPart(m)
	b.store.Replace(m.ID, data[:1000])
	if s, err := b.cache.Source.OpenRange(t.Context(), before.Object(), 500, 500); !errors.Is(err, backends.ErrChanged) {
		t.Errorf("a reader that began earlier: %v", err)
		s.Close()
	}
	if got, err := b.read(m); err != nil || !bytes.Equal(got, data[:1000]) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func TestHashJudgesLongerObjectWithoutSize(t *testing.T) {
	data := backendtest.MakeData(1001)
	for isRight, later := range map[bool][]byte{true: data[:1000], false: data} {
		b := newBench(t, nil)
		m := b.foreign(data[:500], func(m *image.Image) { withHash(data[:1000])(m); m.Size = nil })
		before := b.readPart(m)
		b.store.Replace(m.ID, later)
		if _, err := b.cache.Source.OpenRange(t.Context(), before.Object(), 0, 500); err == nil {
			t.Error("a reader that expects the short object gets a part of the long one")
		}
		if got, err := b.read(m); (err == nil) != isRight || bytes.Equal(got, later) != isRight {
			t.Errorf("right data: %t; got %d bytes, %v", isRight, len(got), err)
		}
	}
}
