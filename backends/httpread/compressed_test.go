package httpread

import (
	"bytes"
	"io"
	"net/http"
	"testing"

	"glimpse/bench/testkit"

	"github.com/klauspost/compress/zstd"
)

func TestOnlyCorrectStreamIsDecompressedToItsEnd(t *testing.T) {
	data := testkit.Bytes(300_000)
	e, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	testkit.Must(t, err)
	good, size := e.EncodeAll(data, nil), int64(len(data))
	wrong := bytes.Clone(good)
	wrong[1000] ^= 1
	for name, c := range map[string]struct {
		stream []byte
		size   int64
	}{
		"correct": {good, size}, "a wrong byte": {wrong, size}, "cut": {good[:len(good)-2], size}, "empty": {nil, size},
		"too long": {good, size - 1}, "too short": {good, size + 1},
	} {
		resp := &http.Response{Header: http.Header{"Content-Encoding": {"zstd"}}, Body: io.NopCloser(bytes.NewReader(c.stream))}
		Decompress(resp, c.size)
		got := make([]byte, c.size)
		_, err := io.ReadFull(resp.Body, got) // ignores an error that comes with the last bytes
		if (err == nil) != (name == "correct") || err == nil && !bytes.Equal(got, data) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
