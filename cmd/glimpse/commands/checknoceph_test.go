//go:build !ceph

package commands

import (
	"strings"
	"testing"
)

func TestCheckNamesBuildThatSupportsCeph(t *testing.T) {
	if code, text := runCheck(t, "stores.x.type=rbd"); code == 0 || !strings.Contains(text, "make build-ceph") {
		t.Errorf("ended with %d: %s", code, text)
	}
}
