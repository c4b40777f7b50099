//go:build servers

package file

import (
	"path/filepath"
	"testing"
)

func TestFurtherMountIsAnotherVolume(t *testing.T) {
	inner := mounted(t, 0)
	outer := filepath.Dir(inner)
	for folder, want := range map[string]bool{
		outer: true, outer + "/new": true, outer + "x": false, inner: false, inner + "/a": false,
	} {
		if IsOnVolume(folder, outer) != want {
			t.Errorf("%s: want %t", folder, want)
		}
	}
}
