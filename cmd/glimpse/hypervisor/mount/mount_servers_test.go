//go:build servers

package mount

import (
	"os"
	"testing"
)

func newTestMount(t *testing.T) *testMount {
	t.Helper()
	m := newUnmountedFolder(t)
	m.start(t)
	return m
}

func newUnmountedFolder(t *testing.T) *testMount {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	return &testMount{dir: t.TempDir(), state: t.TempDir()}
}
