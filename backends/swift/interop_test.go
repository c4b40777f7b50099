package swift

import (
	"io"
	"testing"

	"glimpse/backends"
)

func readAll(t *testing.T, s backends.Store, at backends.Locator, validator string, off, n int64) ([]byte, error) {
	t.Helper()
	r, err := s.Open(t.Context(), at, validator, off, n)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}
