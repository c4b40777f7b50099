package operations

import (
	"bytes"
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// plannedStore plans its parts like S3 and Swift. It accepts any number of parts at once, and answers late.
type plannedStore struct{ *mem.Store }

func (s plannedStore) Caps() backends.Caps {
	c := s.Store.Caps()
	c.PartSize = geometry.ChunkSize
	return c
}

func (s plannedStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	plan, err := backends.PlanParts(geometry.ChunkSize, size, true)
	if err != nil {
		return nil, err
	}
	w, err := s.Store.Create(ctx, key, size)
	return &plannedWriter{Writer: w, plan: plan}, err
}

type plannedWriter struct {
	backends.Writer
	plan  backends.PartPlan
	parts int
}

func (w *plannedWriter) FitParts(object, part int64) { w.plan.Fit(object, part) }
func (w *plannedWriter) AwaitRoom(int64)             {}
func (w *plannedWriter) PartSize() int64             { return w.plan.Size(w.parts) }

func (w *plannedWriter) BorrowFrom(chunk.Lender) {}

func (w *plannedWriter) StartPart(bufs ...[]byte) func() error {
	err := backends.ErrTooManyParts
	if w.parts++; w.parts <= backends.MaxParts {
		_, err = w.Write(bytes.Join(bufs, nil))
	}
	return func() error { time.Sleep(time.Microsecond); return err }
}

type sizedCache struct {
	Cache
	quota int
}

func (c sizedCache) UploadQuota() int { return c.quota }

func plannedBench(t *testing.T, quota int, others ...origin.Store) *bench {
	t.Helper()
	s := mem.New("m")
	b := newBench(t, func(c *settings) {
		c.Stores[0].Backend, c.Cache, c.Limits.SizeCap = plannedStore{s}, sizedCache{c.Cache, quota}, 1<<40
		c.Stores = append(c.Stores, others...)
	})
	b.store = s
	return b
}

func TestImageWithMoreChunksThanPartsIsStored(t *testing.T) {
	data := backendtest.MakeData(12_000 * 64)
	for _, announced := range []int64{int64(len(data)), -1} {
		b := plannedBench(t, 8)
		m, err := b.upload(b.queued(nil), bytes.NewReader(data), announced)
		testkit.Must(t, err)
		if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%d announced: read %d bytes, %v", announced, len(got), err)
		}
	}
}

func TestSizeBeyondMemoryIsRefusedBeforeFirstByte(t *testing.T) {
	b := plannedBench(t, 8)
	m, body := b.queued(nil), &counted{Reader: bytes.NewReader(make([]byte, 1000))}
	if _, err := b.upload(m, body, 8*64*backends.MaxParts+1); image.KindOf(err) != image.TooLarge || body.n > 0 {
		t.Errorf("got %v after %d bytes", err, body.n)
	}
	b.clean(m.ID)
}

func TestUploadLeavesMemoryForTwoOthers(t *testing.T) {
	for want, others := range map[int][]origin.Store{63: nil, 43: {{ID: "other", Backend: mem.New("other")}}} {
		synctest.Test(t, func(t *testing.T) {
			b := plannedBench(t, 80, others...)
			_, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(100*64)), -1)
			if err != nil || b.cache.most != want {
				t.Errorf("%d of 80 buffers were in use, want %d: %v", b.cache.most, want, err)
			}
		})
	}
}

// spareMemory lends five buffers.
type spareMemory struct{ lent, most atomic.Int64 }

type spareBuffer struct {
	data []byte
	from *spareMemory
}

func (b spareBuffer) Bytes() []byte   { return b.data }
func (b spareBuffer) Release()        { b.from.lent.Add(-1) }
func (m *spareMemory) LendQuota() int { return 5 }

func (m *spareMemory) Lend() chunk.Buffer {
	if m.lent.Load() == 5 {
		return nil
	}
	m.most.Store(max(m.most.Load(), m.lent.Add(1)))
	return spareBuffer{make([]byte, geometry.ChunkSize), m}
}

func TestUploadBorrowsOnlyBeyondItsRoom(t *testing.T) {
	for parts, want := range map[int]int64{63: 0, 200: 5} {
		synctest.Test(t, func(t *testing.T) {
			b, spare, data := plannedBench(t, 80), &spareMemory{}, backendtest.MakeData(parts*64)
			b.Uploader.buffers = spare
			m, err := b.upload(b.queued(nil), bytes.NewReader(data), int64(len(data)))
			testkit.Must(t, err)
			if b.cache.most != 63 || spare.most.Load() != want || spare.lent.Load() != 0 ||
				b.Uploader.partBytes.Load() != 0 {
				t.Errorf("%d buffers and %d borrowed ones, %d stay", b.cache.most, spare.most.Load(), spare.lent.Load())
			}
			if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
				t.Errorf("read %d bytes, %v", len(got), err)
			}
		})
	}
}
