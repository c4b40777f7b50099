package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// The packages of a test run are processes that start servers at the same time.
func TestProcessesGetDifferentPorts(t *testing.T) {
	const count = 500 // so many that two processes would certainly choose a common port
	var mine []string
	for range count {
		port, err := FreePort()
		if err != nil {
			t.Fatal(err)
		}
		mine = append(mine, fmt.Sprint(port))
	}
	if os.Getenv("GLIMPSE_TEST_PORTS") != "" {
		fmt.Println(strings.Join(mine, " "))
		return
	}
	other := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProcessesGetDifferentPorts$")
	other.Env = append(os.Environ(), "GLIMPSE_TEST_PORTS=1")
	out, err := other.Output()
	if err != nil {
		t.Fatal(err)
	}
	theirs := map[string]bool{}
	for port := range strings.FieldsSeq(string(out)) {
		theirs[port] = true
	}
	for _, port := range mine {
		if theirs[port] {
			t.Errorf("two processes have port %s", port)
		}
	}
	if len(theirs) < count {
		t.Errorf("the other process has only %d ports", len(theirs))
	}
}
