package compression

import (
	"io"

	"glimpse/cachestore/chunk"

	"github.com/cespare/xxhash/v2"
)

// probeShare is the reciprocal of the part of a chunk with which a download measures its connection.
const probeShare = 4

// probeBytes returns the place in a chunk at which a download that has sent a probe can change to the form.
func (s *Service) probeBytes() int64 { return s.geometry.ChunkSize / probeShare }

// split says where the blocks after the probe begin in a form. Only recent jobs need it, because a download sends a probe only
// if it has just missed the form.
type split struct {
	head     int    // bytes
	checksum uint64 // of the form. A form of an earlier process may have no split
}

// skipProbe returns the blocks of a form after the probe. If their place is unknown, it returns the whole form and false.
func (s *Service) skipProbe(form chunk.Form, id jobID) (_ chunk.Form, ok bool) {
	at, known := s.splits.Get(id)
	if !known {
		return form, false
	}
	sum := xxhash.New()
	if _, err := form.WriteTo(sum); err != nil || sum.Sum64() != at.checksum {
		return form, false
	}
	return formRest{form, at.head}, true
}

// formRest is a form without its first bytes.
type formRest struct {
	chunk.Form
	head int
}

func (f formRest) Len() int { return f.Form.Len() - f.head }

func (f formRest) WriteTo(w io.Writer) (int64, error) {
	n, err := f.Form.WriteTo(&skippingWriter{w, f.head})
	return max(0, n-int64(f.head)), err
}

type skippingWriter struct {
	to   io.Writer
	skip int
}

func (w *skippingWriter) Write(p []byte) (int, error) {
	skipped := min(w.skip, len(p))
	w.skip -= skipped
	n, err := w.to.Write(p[skipped:])
	return skipped + n, err
}
