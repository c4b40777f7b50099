package commands

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/node/reload"
)

// startingNode is glimpse serve with a database server.
type startingNode struct {
	*exec.Cmd
	api, ops, monitoring string
	log                  testkit.Log
}

func startWithDatabase(t *testing.T, url string, env ...string) *startingNode {
	n := &startingNode{api: testenv.FreeAddress(t), ops: testenv.FreeAddress(t), monitoring: testenv.FreeAddress(t)}
	args := []string{"serve"}
	for _, set := range []string{
		"data_dir=" + t.TempDir(), "registry.url=" + url, "cache.memory.size=64MiB", "cache.disk.size=0",
		"listen.api=" + n.api, "listen.ops=" + n.ops, "listen.monitoring=" + n.monitoring,
	} {
		args = append(args, "--set", set)
	}
	n.Cmd = exec.CommandContext(t.Context(), os.Args[0], args...)
	n.Env, n.Stderr = append(append(os.Environ(), "RUN_GLIMPSE=1", "NOTIFY_SOCKET="), env...), &n.log
	testkit.Must(t, n.Start())
	t.Cleanup(func() { _ = n.Wait() })
	return n
}

func awaitStatus(t *testing.T, address string, want int) {
	t.Helper()
	testkit.WaitUntil(t, address+" answers "+strconv.Itoa(want), func() bool {
		resp, err := http.Get("http://" + address)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == want
	})
}

func TestNodeWaitsForDatabaseUntilSignal(t *testing.T) {
	n := startWithDatabase(t, unreachableDatabase)
	n.log.WaitFor(t, "waits for its database", "127.0.0.1:1", "connection refused")
	for _, address := range []string{n.ops, n.monitoring} {
		awaitStatus(t, address+"/livez", http.StatusOK)
		awaitStatus(t, address+"/readyz", http.StatusServiceUnavailable)
	}
	if c, err := net.Dial("tcp", n.api); err == nil {
		t.Error("a load balancer would send requests to the node", c.Close())
	}
	if err := reload.Ask(t.Context(), io.Discard, n.Process.Pid, nil); !strings.Contains(fmt.Sprint(err), "Restart") {
		t.Errorf("a reload: %v", err)
	}
	testkit.Must(t, n.Process.Signal(syscall.SIGTERM))
	if err := n.Wait(); err != nil || strings.Contains(n.log.String(), "dbsecret") {
		t.Errorf("%v: %s", err, &n.log)
	}
}

func TestSystemdLearnsAtOnceThatDatabaseIsAway(t *testing.T) {
	n := startWithDatabase(t, unreachableDatabase, "NOTIFY_SOCKET="+t.TempDir()+"/notify")
	n.log.WaitFor(t, "connection refused")
	if n.log.Count("waits for its database") > 0 || n.Wait() == nil {
		t.Errorf("the start has not failed: %s", &n.log)
	}
}
