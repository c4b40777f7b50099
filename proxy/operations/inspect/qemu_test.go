package inspect

import (
	"io"
	"os"
	"testing"

	"glimpse/bench/testkit"
)

// inspectFile streams a file as an upload would.
func inspectFile(t *testing.T, path string) Result {
	t.Helper()
	f, err := os.Open(path)
	testkit.Must(t, err)
	defer func() { _ = f.Close() }()
	i := New()
	if _, err := io.CopyBuffer(struct{ io.Writer }{i}, struct{ io.Reader }{f}, make([]byte, 100_000)); err != nil {
		t.Fatal(err)
	}
	return i.Finish()
}
