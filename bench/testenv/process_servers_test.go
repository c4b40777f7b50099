//go:build servers

package testenv

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestLongArgumentsDoNotHideReason(t *testing.T) {
	_, err := TryRun(t, nil, "sh", "-c", "echo reason >&2; exit 1", strings.Repeat("x", 100_000))
	if text := fmt.Sprint(err); len(text) > 1000 || !strings.Contains(text, "reason") {
		t.Errorf("the error has %d bytes: %.1000s", len(text), text)
	}
}

func TestProgramEndsAtLimitWhileChildKeepsOutputOpen(t *testing.T) {
	for name, rest := range map[string]string{"the program waits": "wait", "the program has ended": "exit"} {
		t.Run(name, func(t *testing.T) {
			// The child runs until the test removes its folder.
			file := filepath.Join(t.TempDir(), "running")
			script := `(: >"$0"; while [ -e "$0" ]; do sleep 0.1; done) & ` + rest
			ctx, reachLimit := context.WithCancel(t.Context())
			defer reachLimit()
			result := make(chan error, 1)
			go func() {
				_, err := runProgram(ctx, nil, "sh", "-c", script, file)
				result <- err
			}()
			testkit.WaitUntil(t, "the child runs", func() bool { _, err := os.Stat(file); return err == nil })
			reachLimit()
			testkit.WaitUntil(t, "the call ends", func() bool { return len(result) > 0 })
			if err := <-result; !errors.Is(err, context.Canceled) {
				t.Errorf("got %v, want the error of the context", err)
			}
		})
	}
}
