package backends

import (
	"fmt"
	"io"
	"testing"

	"glimpse/bench/testkit"
)

func TestPartReaderReadsBuffers(t *testing.T) {
	data := testkit.Bytes(10_000)
	part := NewPartBody([][]byte{data[:1], nil, data[1:5000], data[5000:]}, func() {})
	b := part.NewReader()
	for _, off := range []int64{0, 1, 4999, 5000, 9999, 10_000, 0} {
		if _, err := b.Seek(off, io.SeekStart); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(b)
		if err != nil || string(got) != string(data[off:]) {
			t.Errorf("from %d: %d bytes, %v", off, len(got), err)
		}
	}
	if n, err := b.Seek(-1, io.SeekEnd); n != 9999 || err != nil {
		t.Error(n, err)
	}
	for _, off := range []int64{-10_000, 2} {
		if _, err := b.Seek(off, io.SeekCurrent); err == nil {
			t.Error(fmt.Sprint("a seek by ", off))
		}
	}
}

// The caller reuses the buffers after the request.
func TestPartIsNotReadAfterItsRequest(t *testing.T) {
	part := NewPartBody([][]byte{{1, 2}}, func() {})
	b := part.NewReader()
	if n, err := b.Read(make([]byte, 1)); n != 1 || err != nil {
		t.Fatal(n, err)
	}
	part.Detach()
	for _, r := range []io.Reader{b, part.NewReader()} {
		if n, err := r.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Error("the buffers are read after the end of the request")
		}
	}
}
