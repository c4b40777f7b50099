package commands

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
)

func TestWelcomeFitsTheKindOfNode(t *testing.T) {
	welcome := func(file string, sets ...string) string {
		c, err := config.Load("", nil, sets)
		testkit.Must(t, err)
		c.File = file
		var b strings.Builder
		printWelcome(&b, c)
		return b.String()
	}
	if text := welcome(""); !strings.Contains(text, " push README.md") || strings.Contains(text, "OS_IMAGE_ENDPOINT") {
		t.Error(text)
	}
	if text := welcome("", "listen.api=127.0.0.1:1"); !strings.Contains(text, "export OS_IMAGE_ENDPOINT=http://127.0.0.1:1\n") {
		t.Error(text)
	}
	if text := welcome("", "registry.url=http://127.0.0.1:1"); !strings.Contains(text, "login") || strings.Contains(text, "push") {
		t.Error(text)
	}
	if text := welcome("glimpse.yaml"); text != "" {
		t.Errorf("a service prints %q", text)
	}
}
