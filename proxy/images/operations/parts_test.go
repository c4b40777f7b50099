package operations

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"glimpse/backends"
	"glimpse/backends/backendtest"
	"glimpse/backends/mem"
	"glimpse/registry/image"
)

// part is two chunks.
const part = 128

func partedBench(t *testing.T, change func(*mem.PartStore) backends.Store) (*bench, *mem.PartStore) {
	t.Helper()
	s := mem.NewWithParts("m", part)
	b := newBench(t, func(c *settings) { c.Stores[0].Backend = change(s) })
	b.store = s.Store
	return b, s
}

func TestUploadInPartsHoldsFewBuffers(t *testing.T) {
	for _, size := range []int{0, 1, 63, 64, 65, part - 1, part, part + 1, 4 * part, 4*part + 1, 7 * part, 12 * part} {
		for _, announced := range []int64{int64(size), -1} {
			b, _ := partedBench(t, func(s *mem.PartStore) backends.Store { return s })
			data := backendtest.MakeData(size)
			m, err := b.upload(b.queued(nil), bytes.NewReader(data), announced)
			if err != nil {
				t.Fatalf("%d bytes, %d announced: %v", size, announced, err)
			}
			if got, err := b.read(m); err != nil || !bytes.Equal(got, data) {
				t.Errorf("%d bytes, %d announced: read %d, %v", size, announced, len(got), err)
			}
			held := b.cache.most
			if b.cache.lent() != 0 || held > minPartRoom || announced > 0 && size < part && held != (size+63)/64 {
				t.Errorf("%d bytes, %d announced: %d buffers in use at once, %d not released", size, announced, held, b.cache.lent())
			}
		}
	}
}

// failingStore is full at the second part.
type failingStore struct {
	*mem.PartStore
	parts *int
}

func (s failingStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.PartStore.Create(ctx, key, size)
	if err != nil {
		return nil, err
	}
	return failingWriter{w.(backends.PartWriter), s.parts}, nil
}

type failingWriter struct {
	backends.PartWriter
	parts *int
}

func (w failingWriter) StartPart(bufs ...[]byte) func() error {
	if *w.parts++; *w.parts == 2 {
		return func() error { return backends.ErrFull }
	}
	return w.PartWriter.StartPart(bufs...)
}

// counted counts the bytes read from a body.
type counted struct {
	io.Reader
	n int
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.n += n
	return n, err
}

func TestRefusedPartStopsReadingBody(t *testing.T) {
	parts := 0
	b, _ := partedBench(t, func(s *mem.PartStore) backends.Store { return failingStore{s, &parts} })
	m, body := b.queued(nil), &counted{Reader: bytes.NewReader(make([]byte, 100*part))}
	if _, err := b.upload(m, body, -1); image.KindOf(err) != image.TooLarge || parts < 2 {
		t.Errorf("got %v after %d parts", err, parts)
	}
	if body.n > 64*(minPartRoom+4) {
		t.Errorf("%d bytes were read", body.n)
	}
	b.clean(m.ID)
}

// The same applies to a store that accepts a stream.
func TestRefusedWriteStopsReadingBody(t *testing.T) {
	b := newBench(t, func(c *settings) {
		c.Stores[0].Backend = &breaking{Store: c.Stores[0].Backend, write: backends.ErrFull}
	})
	m, body := b.queued(nil), &counted{Reader: bytes.NewReader(make([]byte, 100_000))}
	if _, err := b.upload(m, body, -1); image.KindOf(err) != image.TooLarge {
		t.Errorf("got %v", err)
	}
	if body.n > 64*(ahead+3) {
		t.Errorf("%d bytes were read", body.n)
	}
	b.clean(m.ID)
}

// The last part of a truncated body is not sent, because the upload will be removed anyway.
func TestIncompletePartIsNotSent(t *testing.T) {
	parts := 10
	b, _ := partedBench(t, func(s *mem.PartStore) backends.Store { return failingStore{s, &parts} })
	m := b.queued(nil)
	broken := io.MultiReader(bytes.NewReader(make([]byte, 100)), errorReader{})
	if _, err := b.upload(m, broken, -1); err == nil || parts != 10 {
		t.Errorf("got %v, %d parts sent", err, parts-10)
	}
	b.clean(m.ID)
}

type errorReader struct{}

func (errorReader) Read([]byte) (int, error) { return 0, errors.New("reset") }

func TestPartsMustFitUploadQuota(t *testing.T) {
	for size, ok := range map[int64]bool{64: true, 256: true, 320: false, 100: false} { // the quota is 8 chunks of 64
		b := newBench(t, func(c *settings) { c.Stores[0].Backend = mem.NewWithParts("m", size) })
		err := b.Uploader.CheckParts()
		if (err == nil) != ok || err != nil && !strings.Contains(err.Error(), "stores.main") {
			t.Errorf("parts of %d bytes: %v", size, err)
		}
	}
}
