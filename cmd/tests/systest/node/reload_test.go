package node

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestReloadCommandReportsResultOfNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	config, policy := filepath.Join(dir, "glimpse.yaml"), filepath.Join(dir, "rules.yaml")
	write := func(file, text string) { testkit.Must(t, os.WriteFile(file, []byte(text), 0o600)) }
	write(config, "log: {level: info}")
	write(policy, "")
	n := testenv.GlimpseFromFile(t, config, "auth.policy_file="+policy)
	reload := func(pid int, fails bool, want string) {
		t.Helper()
		out, err := testenv.TryRun(t, nil, n.Binary(), "serve", "--reload", strconv.Itoa(pid), "--config", config,
			"--set", "data_dir="+t.TempDir())
		if err != nil {
			out += err.Error()
		}
		if (err != nil) != fails || !strings.Contains(out, want) {
			t.Fatalf("%s, want %q", out, want)
		}
		testkit.Eventually(t, func() (bool, string) {
			_, status := readLink(t, "http://"+n.Ops+"/status.json")
			var now struct{ Problems json.RawMessage } // the events also name problems that have ended
			testkit.Must(t, json.Unmarshal(status, &now))
			return pid != n.PID() || strings.Contains(string(now.Problems), "reload_failed") == fails, string(status)
		})
	}
	write(policy, "publicize_image: role:admin or") // only the node knows this file
	reload(n.PID(), true, "keeps the previous one")
	write(policy, "")
	reload(n.PID(), false, "the configuration was reloaded")
	write(config, "log: {level")
	reload(n.PID(), true, "glimpse.yaml")
	for _, text := range []string{"auth: {keystone: {password: *hunter2}}", "stores: {a: {type: s3, key: a,hunter2}}"} {
		write(config, text)
		reload(n.PID(), true, "")
		_, status := readLink(t, "http://"+n.Ops+"/status.json")
		var shared struct{ Problems, Nodes, Events json.RawMessage }
		testkit.Must(t, json.Unmarshal(status, &shared))
		if strings.Contains(fmt.Sprintf("%s", shared), "hunter2") {
			t.Errorf("the status quotes %s", text)
		}
	}
	write(config, "limits: {max_connections: 99}")
	reload(n.PID(), false, "need a restart: limits.max_connections")

	reload(0, true, "is no node")
	reload(os.Getpid(), true, "is no node")
	// Like a node of an earlier version, a node that still waits for its configuration has no socket for reloads.
	earlier := exec.CommandContext(t.Context(), n.Binary(), "serve", "--config", "-")
	input, err := earlier.StdinPipe()
	testkit.Must(t, err)
	testkit.Must(t, earlier.Start())
	reload(earlier.Process.Pid, false, "sent SIGHUP")
	_, _, _ = earlier.Process.Kill(), input.Close(), earlier.Wait()
}
