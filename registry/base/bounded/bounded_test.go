package bounded

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestOnlyDataWithinLimitIsComplete(t *testing.T) {
	for _, c := range []struct {
		text      string
		end, want error
		read      int
	}{
		{"", io.EOF, nil, 0},
		{"abc", io.EOF, nil, 3},
		{"abcd", io.EOF, ErrTooLarge, 4},
		{"abcdefgh", io.EOF, ErrTooLarge, 4},
		{"ab", io.ErrUnexpectedEOF, io.ErrUnexpectedEOF, 2},
	} {
		open := func() io.Reader { return io.MultiReader(strings.NewReader(c.text), iotest.ErrReader(c.end)) }
		if b, err := ReadAll(open(), 3); string(b) != c.text[:c.read] || !errors.Is(err, c.want) {
			t.Errorf("ReadAll of %q: %q, %v", c.text, b, err)
		}
		if n, err := Copy(io.Discard, open(), 3); n != int64(c.read) || !errors.Is(err, c.want) {
			t.Errorf("Copy of %q: %d, %v", c.text, n, err)
		}
	}
}
