package plugins

import (
	"errors"
	"hash"
	"io"

	"glimpse/proxy/formats/unpack"
	"glimpse/registry/image"
)

// checkedBody ends with an error instead of io.EOF if its data does not have the expected hash.
type checkedBody struct {
	io.ReadCloser
	expected image.FileHash
	sum      hash.Hash
	end      error // result of all further reads
	isOff    bool  // a later step compares the data
}

// takeExpectation returns a body that compares the data with d.Expected. A plugin calls it before it changes the data, because
// no later step sees the file as it has arrived.
func (d *Data) takeExpectation() io.ReadCloser {
	if d.Expected == "" {
		return d.Body
	}
	b := &checkedBody{ReadCloser: d.Body, expected: d.Expected, sum: d.Expected.New()}
	d.Expected = ""
	return b
}

func (b *checkedBody) Read(p []byte) (int, error) {
	if b.end != nil {
		return 0, b.end
	}
	if b.isOff {
		return b.ReadCloser.Read(p)
	}
	n, err := b.ReadCloser.Read(p)
	b.sum.Write(p[:n])
	if err == io.EOF { //nolint:errorlint // an error that wraps it is no end
		//mutate:false cmd/glimpse/node.TestConfiguredRulesHoldDuringImports
		if wrong := b.expected.Check(image.SumOf(b.sum)); wrong != nil {
			err = wrong
		}
	}
	b.end = err
	return n, err
}

// preferMismatch returns the error about the hash instead of err, if body has other data than expected. This error says more
// than "the archive is damaged". It reads the rest of body.
func preferMismatch(body io.Reader, err error) error {
	if b, ok := body.(*checkedBody); ok && !errors.Is(err, unpack.ErrOtherFile) { // the next pass compares the hash
		if _, wrong := io.Copy(io.Discard, b); errors.Is(wrong, image.ErrUnexpectedHash) {
			return wrong
		}
	}
	return err
}
