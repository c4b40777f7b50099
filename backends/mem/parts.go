package mem

import (
	"context"
	"fmt"

	"glimpse/backends"
)

// PartStore is a Store that receives objects in parts, as S3 and Swift do.
type PartStore struct {
	*Store
	partSize int64
}

// partsPerSize is the number of parts after which the part size doubles.
const partsPerSize = 4

// NewWithParts returns an empty store. The size of its first parts is part.
func NewWithParts(id string, part int64) *PartStore { return &PartStore{New(id), part} }

// Caps returns the abilities of a Store, with the part size.
func (s *PartStore) Caps() backends.Caps {
	c := s.Store.Caps()
	c.PartSize = s.partSize
	return c
}

// Create prepares an upload.
func (s *PartStore) Create(ctx context.Context, key string, size int64) (backends.Writer, error) {
	w, err := s.Store.Create(ctx, key, size)
	if err != nil {
		return nil, err
	}
	return &partWriter{PublicWriter: w.(backends.PublicWriter), part: s.partSize}, nil
}

type partWriter struct {
	backends.PublicWriter
	buffer backends.PartBuffer
	part   int64
	parts  int
	last   bool
}

func (w *partWriter) PartSize() int64 { return w.part }

func (w *partWriter) Write(p []byte) (int, error) {
	if _, err := w.PublicWriter.Write(nil); err != nil { // begins the upload
		return 0, err
	}
	return w.buffer.Write(w, p)
}

// WritePart stores a part. It returns an error if the part before was smaller than PartSize.
func (w *partWriter) WritePart(bufs ...[]byte) error {
	if w.last {
		return fmt.Errorf("mem: a part follows the last part")
	}
	var n int64
	for _, b := range bufs {
		if _, err := w.PublicWriter.Write(b); err != nil {
			return err
		}
		n += int64(len(b))
	}
	if n > w.part {
		return fmt.Errorf("mem: the part has %d bytes instead of %d", n, w.part)
	}
	w.last = n < w.part
	if w.parts++; w.parts%partsPerSize == 0 {
		w.part *= 2
	}
	return nil
}

func (w *partWriter) Commit(ctx context.Context) (backends.Locator, error) {
	if err := w.buffer.Flush(w); err != nil {
		return backends.Locator{}, err
	}
	return w.PublicWriter.Commit(ctx)
}
