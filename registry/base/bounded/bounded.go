// Package bounded reads data whose size another party decides. Too much data is an error, so that no caller takes the
// beginning for the whole.
package bounded

import (
	"errors"
	"io"
)

// ErrTooLarge means that the data has more bytes than the limit.
var ErrTooLarge = errors.New("the data is too large")

// ReadAll is io.ReadAll for at most limit bytes. ReadAll reads one further byte to notice larger data.
func ReadAll(r io.Reader, limit int64) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, limit+1))
	if int64(len(b)) > limit {
		err = ErrTooLarge
	}
	return b, err
}

// Copy is io.Copy for at most limit bytes. Copy copies one further byte to notice larger data.
func Copy(w io.Writer, r io.Reader, limit int64) (int64, error) {
	n, err := io.Copy(w, io.LimitReader(r, limit+1))
	if n > limit {
		err = ErrTooLarge
	}
	return n, err
}
