package auditing

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/hashing"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// countedStore counts the requests for data.
type countedStore struct {
	backends.Store
	opens atomic.Int32
}

func (s *countedStore) Open(
	ctx context.Context, at backends.Locator, validator string, off, n int64,
) (io.ReadCloser, error) {
	s.opens.Add(1)
	return s.Store.Open(ctx, at, validator, off, n)
}

// describe writes the size and the hashes of data into the record, as an operator does.
func (b *bench) describe(m image.Image, data []byte) {
	b.t.Helper()
	sum := func(algo string) *string {
		h := hashing.NewHash(algo)
		h.Write(data)
		return new(hashing.HexSum(h))
	}
	_, err := b.reg.Update(b.t.Context(), m.ID, func(m *image.Image) error {
		m.Size, m.Checksum, m.HashAlgo, m.HashValue = new(int64(len(data))), sum("md5"), new("sha512"), sum("sha512")
		return nil
	})
	testkit.Must(b.t, err)
}

// An operator replaces the object, and a node judges it before the record has the new hashes.
func TestMarkEndsWhenTheRecordMatches(t *testing.T) {
	for _, later := range [][]byte{flip(data, 70), data[1:], append(flip(data, 3), 1)} {
		for _, readsFirst := range []bool{true, false} {
			store := &countedStore{}
			b := newBench(t, func(c *settings) { store.Store, c.Stores[0].Backend = c.Stores[0].Backend, store })
			m := b.add(data)
			b.describe(m, data)
			b.run(1, 0)
			b.main.Replace(m.ID, later)
			b.run(0, 1)
			b.config.Period = 100 * time.Hour // from now on, only damaged locations are audited
			expectRefusal := func() {
				t.Helper()
				if _, err := b.read(m, 0); !errors.Is(err, origin.ErrBadData) {
					t.Fatalf("data that contradicts its record is served: %v", err)
				}
			}

			b.describe(m, flip(later, 5)) // a mistake
			expectRefusal()
			b.run(0, 1)
			opens := store.opens.Load()
			expectRefusal()
			b.run(0, 0)
			if n := store.opens.Load() - opens; n > 0 {
				t.Errorf("wrong data was read again with the same record: %d requests", n)
			}

			b.describe(m, later)
			now := b.record(m)
			if isNew, err := b.source.Resolver.HasNewRecord(t.Context(), now, now.Locations[0]); !isNew || err != nil {
				t.Errorf("the record is not new: %v", err)
			}
			if !readsFirst {
				b.run(1, 0)
			}
			if got, err := b.read(m, 0); err != nil || !bytes.Equal(got, later) {
				t.Errorf("%d bytes, reads first: %t: %v", len(later), readsFirst, err)
			}
			if damaged, err := b.reg.DamagedLocations(t.Context(), 1); len(damaged) > 0 || err != nil {
				t.Errorf("%d bytes, reads first: %t: still damaged, %v", len(later), readsFirst, err)
			}
		}
	}
}
