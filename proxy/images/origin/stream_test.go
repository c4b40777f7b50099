package origin

import (
	"bytes"
	"testing"

	"glimpse/backends/backendtest"
	"glimpse/bench/testkit"
	"glimpse/cachestore/chunk"
)

// A download from the own folder brings its buffer. With a second one, a stalled client would exceed its 256 KiB.
func TestStreamTakesBufferOnlyIfReaderBringsNone(t *testing.T) {
	p, data := newPair(t, nil), backendtest.MakeData(1000)
	d, err := p.Resolver.FindCopies(t.Context(), p.twice(data, true))
	testkit.Must(t, err)
	s, err := p.Reader.OpenRange(t.Context(), d.Object, 0, -1)
	testkit.Must(t, err)
	defer s.Close()

	first := make([]byte, 10)
	_, err = chunk.NextInto(s, first)
	testkit.Must(t, err)
	if s.(*stream).buf != nil {
		t.Error("the stream holds a buffer that no read has used")
	}

	rest, err := s.Next()
	testkit.Must(t, err)
	if !bytes.Equal(first, data[:10]) || !bytes.Equal(rest.Data, data[10:10+rest.Len]) || rest.Len == 0 {
		t.Errorf("the stream has returned other data, with %d bytes in its own buffer", rest.Len)
	}
}
