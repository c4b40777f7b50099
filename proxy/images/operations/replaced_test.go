package operations

import (
	"bytes"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/registry/image"
)

// An operator replaces an object and the hashes in its record, in either order, while the cache has the former data.
func TestReplacedDataFollowsItsRecord(t *testing.T) {
	data := backendtest.MakeData(2000)
	for _, size := range []int64{999, 1000, 1001} {
		for _, isRecordFirst := range []bool{false, true} {
			b, later := newBench(t, nil), data[1:][:size]
			former, err := b.upload(b.queued(nil), bytes.NewReader(data[:1000]), 1000)
			testkit.Must(t, err)
			_, err = b.read(former)
			testkit.Must(t, err)
			m, err := b.reg.Update(t.Context(), former.ID, func(m *image.Image) error {
				withHash(later)(m)
				m.Size, m.Checksum = &size, new(md5Of(later))
				return nil
			})
			testkit.Must(t, err)
			if isRecordFirst {
				if got, err := b.read(m); err == nil {
					t.Errorf("size %d: %d bytes contradict the record", size, len(got))
				}
			}
			b.store.Replace(object(m), later)
			for round := range 3 {
				if got, err := b.read(m); err != nil || !bytes.Equal(got, later) {
					t.Errorf("size %d, record first: %t: got %d other bytes, %v", size, isRecordFirst, len(got), err)
				}
				if round == 1 { // the former record now meets a validator that no node has checked
					b.store.Replace(object(m), later)
				}
				if got, _ := b.read(former); bytes.Equal(got, later) {
					t.Errorf("size %d: a request with the former record gets the new data", size)
				}
			}
		}
	}
}

// A record from the location API has no checksum, so only its hash shows that the remembered data is outdated.
func TestNewHashEndsReadsOfRememberedData(t *testing.T) {
	b, data := newBench(t, nil), backendtest.MakeData(1001)
	m, err := b.upload(b.queued(nil), bytes.NewReader(data[:1000]), 1000)
	testkit.Must(t, err)
	_, err = b.read(m)
	testkit.Must(t, err)
	m, err = b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
		withHash(data[1:])(m)
		m.Checksum = nil
		return nil
	})
	testkit.Must(t, err)
	if got, err := b.read(m); err == nil {
		t.Errorf("%d bytes contradict the record", len(got))
	}
}

// The record of an old Glance has only a checksum.
func TestReplacedDataFollowsItsChecksum(t *testing.T) {
	b, data := newBench(t, nil), backendtest.MakeData(1001)
	m := b.foreign(data[:1000], nil)
	for _, now := range [][]byte{data[:1000], data[1:]} {
		b.store.Replace(object(m), now)
		m, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error {
			m.Checksum, m.HashAlgo, m.HashValue = new(md5Of(now)), nil, nil
			return nil
		})
		testkit.Must(t, err)
		if got, err := b.read(m); err != nil || !bytes.Equal(got, now) {
			t.Errorf("got %d other bytes, %v", len(got), err)
		}
	}
}

func TestCorrectedHashMakesImageReadableAgain(t *testing.T) {
	b, data := newBench(t, nil), backendtest.MakeData(1000)
	m, err := b.upload(b.queued(nil), bytes.NewReader(data), 1000)
	testkit.Must(t, err)
	for _, hashed := range [][]byte{data[1:], data} {
		m, err := b.reg.Update(t.Context(), m.ID, func(m *image.Image) error { withHash(hashed)(m); return nil })
		testkit.Must(t, err)
		b.origin.Resolver.Forget(m.Locations[0].ID)
		if _, err := b.read(m); (err == nil) != bytes.Equal(hashed, data) {
			t.Errorf("with the hash of %d bytes: %v", len(hashed), err)
		}
	}
}
