package commands

import (
	"os"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestCommandFailsIfItsOutputIsLost(t *testing.T) {
	s := startTestNode(t)
	id := s.push("--name first", 100)
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	testkit.Must(t, err)
	defer full.Close()
	t.Setenv("OS_AUTH_TYPE", "none")
	t.Setenv("OS_ENDPOINT", s.url)
	for _, line := range []string{
		"image list", "image list --ids", "image show " + id, "version", "--version", "completion bash", "policy list",
	} {
		var errs strings.Builder
		early := 0
		code := run(strings.Fields(line), os.Stdin, full, &errs, func(code int) { early = code })
		if line == "--version" {
			code = early
		}
		if code != 1 || !strings.Contains(errs.String(), "no space left on device") {
			t.Errorf("%s: exit code %d: %s", line, code, errs.String())
		}
	}
}
