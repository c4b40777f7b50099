package operations

import (
	"bytes"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/bench/testkit"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/origin/origintest"
	"glimpse/registry/image"
)

// lateBench has the memory of a command, a store that answers reads late, and a second one that answers parts late.
type lateBench struct {
	*bench
	from origintest.LateStore
	to   *mem.PartStore
}

func newLateBench(t *testing.T, partChunks int64) *lateBench {
	b := &lateBench{to: mem.NewWithParts("s", partChunks*geometry.ChunkSize)}
	b.to.Delay = 4 * time.Second
	b.bench = newBench(t, func(c *settings) {
		b.from.Store, c.Stores[0].Backend, c.LeaseRenew = c.Stores[0].Backend, &b.from, 20*time.Second
		c.Stores = append(c.Stores, origin.Store{ID: "second", Type: "mem", Backend: b.to})
	})
	b.origin.Reader.SetBuffers(origin.NewCommandMemory(geometry.ChunkSize))
	return b
}

func (b *lateBench) add(chunks int) image.Image {
	m, err := b.upload(b.queued(nil), bytes.NewReader(backendtest.MakeData(chunks*64)), -1)
	testkit.Must(b.t, err)
	return m
}

func (b *lateBench) expectCopy(m image.Image) {
	m, err := b.reg.Get(b.t.Context(), m.ID)
	testkit.Must(b.t, err)
	if v, err := b.Copier.Verify(b.t.Context(), m, m.Locations[1], nil); err != nil || !v.Good() {
		b.t.Errorf("the copy: %+v, %v", v, err)
	}
}

func TestCopyReadsAndWritesInParallel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newLateBench(t, 1)
		m := b.add(60)
		testkit.Must(t, b.Copier.Copy(t.Context(), m, "second", nil))
		if reads := b.from.TakeMost(); reads < origin.MinTransferWidth || b.to.MostParts() < 8 {
			t.Errorf("%d reads and %d parts at once", reads, b.to.MostParts())
		}
		b.expectCopy(m)
	})
}

func TestWholeReadsAreParallel(t *testing.T) {
	for name, read := range map[string]func(*lateBench, image.Image) error{
		"verify": func(b *lateBench, m image.Image) error {
			_, err := b.Copier.Verify(b.t.Context(), m, m.Locations[0], nil)
			return err
		},
		"import": func(b *lateBench, m image.Image) error {
			body, _, err := b.Copier.OpenVerified(b.t.Context(), m)
			testkit.Must(b.t, err)
			defer body.Close()
			_, err = io.Copy(io.Discard, body)
			return err
		},
		"second upload": func(b *lateBench, m image.Image) error {
			file, _, err := b.Copier.openStored(b.t.Context(), m)
			testkit.Must(b.t, err)
			return file.copyTo(b.t.Context(), io.Discard)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBench(t, 1)
			err := read(b, b.add(60))
			if reads := b.from.TakeMost(); err != nil || reads < 16 {
				t.Errorf("%s: %d reads at once, %v", name, reads, err)
			}
		})
	}
}

func TestCopiesOfCommandShareItsMemory(t *testing.T) {
	for partChunks, want := range map[int64]int{4: 9, 16: 2, 40: 1} {
		synctest.Test(t, func(t *testing.T) {
			b := newLateBench(t, partChunks)
			var all sync.WaitGroup
			var images []image.Image
			for range 12 {
				images = append(images, b.add(3*int(partChunks)))
			}
			for _, m := range images {
				all.Go(func() {
					if err := b.Copier.Copy(t.Context(), m, "second", nil); err != nil {
						t.Error(err)
					}
				})
			}
			if all.Wait(); b.to.MostParts() > want {
				t.Errorf("%d parts of %d chunks at once, want at most %d", b.to.MostParts(), partChunks, want)
			}
			for _, m := range images {
				b.expectCopy(m)
			}
		})
	}
}

func TestConversionReadsAheadOnlyInOrder(t *testing.T) {
	for step, want := range map[int64]int{1: maxReadRun, 59: 1} { // 59 goes backwards
		synctest.Test(t, func(t *testing.T) {
			b, data := newLateBench(t, 1), backendtest.MakeData(60*64)
			file, _, err := b.Copier.openStored(t.Context(), b.add(60))
			testkit.Must(t, err)
			for i := range int64(60) {
				var got bytes.Buffer
				off := i * step % 60 * 64
				part := storedRange{file, t.Context(), off, 64}
				if _, err := part.WriteTo(&got); err != nil || !bytes.Equal(got.Bytes(), data[off:off+64]) {
					t.Fatalf("steps of %d: other data at %d, %v", step, off, err)
				}
			}
			if reads := b.from.TakeMost(); reads != want || file.rereads > 0 {
				t.Errorf("steps of %d: %d reads at once, %d repeated ones", step, reads, file.rereads)
			}
		})
	}
}
