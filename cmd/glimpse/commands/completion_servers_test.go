//go:build servers

package commands

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// The test types into a real bash. Each line has the Tab key after incomplete words, and its output
// shows that bash has completed them.
func TestBashCompletion(t *testing.T) {
	dir := t.TempDir()
	program := fmt.Sprintf("#!/bin/sh\nRUN_GLIMPSE=1 exec %s \"$@\"\n", os.Args[0])
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "glimpse"), []byte(program), 0o700))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "broken.yaml"), []byte("no_such_key: 1\n"), 0o600))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "clouds.yaml"), []byte("clouds: {my-cloud: {auth_type: none}}"), 0o600))
	t.Setenv("OS_CLIENT_CONFIG_FILE", "")
	for typed, want := range map[string]string{
		"glimpse clu\tke\t --help":                       "Usage: glimpse cluster key",
		"glimpse serve --check --set listen.ap\tx":       "listen.api=x",
		"glimpse db metadefs load none --existing=mer\t": "--existing=merge",
		"glimpse --versi\t":                              "glimpse " + version,
		"glimpse completion fi\t":                        "complete -c glimpse",
		"glimpse policy check --as admin publici\t":      "allowed: publicize_image",
		"glimpse repl\tcomp\t --from my\t --to x":        `--from: the cloud "my-cloud" has neither an auth_url`,
		"glimpse serve --che\t --conf\tbrok\t":           "no_such_key",
		"./glimpse serve --che\t --config=brok\t":        "no_such_key",
	} {
		cmd := exec.CommandContext(t.Context(), "bash", "--norc", "--noprofile", "-i")
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "INPUTRC=/dev/null", "HISTFILE=")
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // bash must not take the terminal of the test
		cmd.Stdin = strings.NewReader("source <(glimpse completion bash)\n" + typed + "\nexit\n")
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), want) {
			t.Errorf("%q: the output lacks %q:\n%s", typed, want, out)
		}
	}
}
