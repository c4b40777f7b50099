//go:build servers

package testenv

import (
	"fmt"
	"strings"
	"testing"
)

func TestLongArgumentsDoNotHideReason(t *testing.T) {
	_, err := TryRun(t, nil, "sh", "-c", "echo reason >&2; exit 1", strings.Repeat("x", 100_000))
	if text := fmt.Sprint(err); len(text) > 1000 || !strings.Contains(text, "reason") {
		t.Errorf("the error has %d bytes: %.1000s", len(text), text)
	}
}
