package commands

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testkit"
)

func TestCheckLeavesDataFolderAsItIs(t *testing.T) {
	glance := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"images": []}`)
	}))
	defer glance.Close()
	data := t.TempDir()
	check := func() {
		t.Helper()
		if code, text := runCheck(t, "--connect", "--upstream="+glance.URL, "data_dir="+data); code != 0 {
			t.Fatal(text)
		}
	}
	check()
	if left, err := os.ReadDir(data); err != nil || len(left) > 0 {
		t.Errorf("the check has left %v: %v", left, err)
	}
	running := filepath.Join(data, "upstream-images", "copy-1")
	testkit.Must(t, os.MkdirAll(running, 0o700))
	check()
	if _, err := os.Stat(running); err != nil {
		t.Errorf("the check has removed a copy of the running node: %v", err)
	}
}

func TestCheckWarnsOfListsWithoutValue(t *testing.T) {
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("import:\n  allowed_ports:\nauth:\n  policy_dirs:\n"), 0o600))
	for sets, want := range map[string]int{"": 1, "--set import.allowed_ports=[] --set auth.policy_dirs=[policy.d]": 0} {
		args := strings.Fields("serve --check --set listen.api=127.0.0.1:0 --set listen.ops=127.0.0.1:0 " + sets)
		cmd := exec.CommandContext(t.Context(), os.Args[0], append(args, "--config", file, "--set", "data_dir="+t.TempDir())...)
		cmd.Env = append(os.Environ(), "RUN_GLIMPSE=1")
		out, err := cmd.CombinedOutput()
		for _, key := range []string{"import.allowed_ports", "auth.policy_dirs"} {
			if err != nil || strings.Count(string(out), key+" has no value") != want {
				t.Errorf("%s with %q: %v: %s", key, sets, err, out)
			}
		}
	}
}
