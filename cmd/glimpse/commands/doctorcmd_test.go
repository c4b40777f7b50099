package commands

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/ops/doctor"
)

func TestDoctorAndConfigWorkWithRunningAndStoppedNode(t *testing.T) {
	t.Setenv("CGO_ENABLED", "0") // make test-race turns it on, but its tests find no C compiler
	n := testenv.Glimpse(t, "log.format=json")
	file := filepath.Join(t.TempDir(), "glimpse.yaml")
	testkit.Must(t, os.WriteFile(file, []byte("data_dir: "+n.Dir+"\nlisten: {api: "+n.API+", ops: "+n.Ops+"}"), 0o600))
	expect := func(code int, text string, args ...string) string {
		t.Helper()
		got, out, errs := runCommand(append(args, "--config", file)...)
		if got != code || !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			t.Errorf("%q: exit code %d\n%s%s", args, got, out, errs)
		}
		return out
	}
	expect(0, "the store main", "doctor")
	expect(0, "log.format: json # --set", "config", "log")
	expect(0, "log.format: text # default", "config", "log", "--next")
	expect(1, "another node answers there", "doctor", "--set", "data_dir="+t.TempDir(), "--set", "node.name=other")
	expect(1, "FINDING: the configuration can't be used", "doctor", "--set", "log.level=loud")
	n.Stop()
	expect(0, "settings of the next start", "config", "--changed")
	var r doctorOutput
	testkit.Must(t, json.Unmarshal([]byte(expect(1, "wrote, read and deleted", "doctor", "--json")), &r))
	if r.OK || len(r.Findings) != 1 || r.Findings[0].Kind != doctor.NodeStopped {
		t.Errorf("%+v", r)
	}
}

func TestDoctorFailsIfNodeDoesNotFinish(t *testing.T) {
	ops := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/doctor" {
			panic(http.ErrAbortHandler) // as if the node was killed
		}
		io.WriteString(w, "{}")
	}))
	defer ops.Close()
	code, out, errs := runCommand("doctor", "--json", "--at", ops.Listener.Addr().String())
	var r doctorOutput
	if err := json.Unmarshal([]byte(out), &r); err != nil || code != 1 || len(r.Findings) != 1 || r.Findings[0].Kind != doctor.Incomplete {
		t.Errorf("exit code %d\n%s%s", code, out, errs)
	}
}

func TestDoctorNamesCrashesOfStoppedNode(t *testing.T) {
	t.Setenv("CGO_ENABLED", "0")
	n := testenv.NewGlimpse(t)
	for range 3 {
		n.Start()
		n.Kill()
	}
	if _, out, errs := runCommand(append([]string{"doctor"}, n.Args()...)...); !strings.Contains(out, "killed at least 3 times") {
		t.Error(out, errs)
	}
}

func TestCheckNamesTruncatedFileUntilItIsRestored(t *testing.T) {
	t.Setenv("CGO_ENABLED", "0")
	n, file := testenv.Glimpse(t), filepath.Join(t.TempDir(), "disk")
	data := []byte(strings.Repeat("data", 1024))
	testkit.Must(t, os.WriteFile(file, data, 0o600))
	wantCommand(t, "push "+file+" --name x --disk-format raw --endpoint http://"+n.API, 0, "")
	stored, err := filepath.Glob(filepath.Join(n.Dir, "images", "[0-9a-f]*"))
	if err != nil || len(stored) != 1 {
		t.Fatal(stored, err)
	}
	check := "db check " + strings.Join(n.Args(), " ")
	testkit.Must(t, os.Truncate(stored[0], 100))
	wantCommand(t, check, 1, "the file of an image is truncated")
	testkit.Must(t, os.WriteFile(stored[0], data, 0o600))
	wantCommand(t, check, 0, "0 problems")
}
