//go:build servers

package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"

	"go.yaml.in/yaml/v3"
)

// daemonPID returns the id of the process that holds the lock.
func (s cliRunner) daemonPID() int {
	s.t.Helper()
	f, err := os.Open(s.pid())
	testkit.Must(s.t, err)
	defer f.Close()
	pid, err := lockHolder(f)
	testkit.Must(s.t, err)
	return pid
}

// serverProcesses returns the processes that have files of the folder open.
func (s cliRunner) serverProcesses() (all []string) {
	s.t.Helper()
	fds, err := filepath.Glob("/proc/[0-9]*/fd/*")
	testkit.Must(s.t, err)
	seen := map[string]bool{}
	for _, fd := range fds {
		file, err := os.Readlink(fd)
		process := filepath.Dir(filepath.Dir(fd))
		if err != nil || !strings.HasPrefix(file, s.data()) || seen[process] {
			continue // the process has ended or has no such file
		}
		seen[process] = true
		line, _ := os.ReadFile(process + "/cmdline")
		all = append(all, process+" "+strings.ReplaceAll(string(line), "\x00", " "))
	}
	return all
}

func (s cliRunner) checkNothingIsLeft() {
	s.t.Helper()
	if all := s.serverProcesses(); len(all) > 0 {
		s.t.Errorf("still there:\n%s", strings.Join(all, "\n"))
	}
	for _, name := range []string{s.data(), s.config()} {
		if _, err := os.Lstat(name); !os.IsNotExist(err) {
			s.t.Errorf("%s: %v", name, err)
		}
	}
}

// The test starts all installed servers, uploads an image to each store and downloads it
// again.
func TestImageRoundTripOnEveryStore(t *testing.T) {
	testenv.Need(t, "curl", "versitygw", "nginx")
	s := newRunner(t)
	glimpse := testenv.Binary(t)
	out := s.run("serve --config "+s.config(), "start", "--binary", glimpse)
	if strings.Contains(out, "not available") {
		if os.Getenv("CI") == "true" {
			t.Error(out)
		}
		t.Log(out)
	}
	if n := len(s.serverProcesses()); n < 2 {
		t.Errorf("%d servers found", n)
	}
	s.expectError("already running (process "+strconv.Itoa(s.daemonPID())+")", "start", "--binary", glimpse)
	testenv.Run(t, nil, glimpse, "serve", "--check", "--config", s.config())

	var config struct {
		Stores map[string]struct{ Type string }
	}
	text, err := os.ReadFile(s.config())
	testkit.Must(t, err)
	testkit.Must(t, yaml.Unmarshal(text, &config))
	t.Setenv("GLIMPSE_CONFIG", s.config())
	n := testenv.Glimpse(t, "cache.memory.size=512MiB")
	checked := testenv.Run(t, nil, glimpse, append([]string{"store", "check"}, n.Args()...)...)
	if passed := strings.Count(checked, "written, read, deleted"); passed != len(config.Stores)-1 {
		t.Errorf("%d stores passed the check:\n%s", passed, checked)
	}

	files, images := map[string]string{}, map[string]string{}
	for id, st := range config.Stores {
		images[id] = createImage(t, n)
		if st.Type == "http" {
			files[id] = s.findFile("first.img")
			addLocation(t, n, images[id], string(text))
			continue
		}
		files[id] = randomFile(t)
		curl(t, "-T", files[id], "-H", "Content-Type: application/octet-stream", "-H", "X-Image-Meta-Store: "+id, n.URL("/v2/images/"+images[id]+"/file"))
	}
	n.Stop()
	testkit.Must(t, os.RemoveAll(filepath.Join(n.Dir, "cache"))) // the downloads must read from the stores
	n.Start()
	for id, image := range images {
		var m struct{ Status, Stores string }
		testkit.Must(t, json.Unmarshal([]byte(curl(t, n.URL("/v2/images/"+image))), &m))
		if m.Status != "active" || m.Stores != id {
			t.Errorf("%s: got %+v", id, m)
		}
		back := filepath.Join(t.TempDir(), "back")
		curl(t, "-o", back, n.URL("/v2/images/"+image+"/file"))
		testenv.Run(t, nil, "cmp", back, files[id])
	}
	n.Stop()

	s.run("have stopped", "stop")
	s.checkNothingIsLeft()
	s.run("not running", "stop")
}

func curl(t *testing.T, args ...string) string {
	t.Helper()
	return testenv.Run(t, nil, "curl", append([]string{"-sS", "--fail-with-body"}, args...)...)
}

func createImage(t *testing.T, n *testenv.Node) string {
	t.Helper()
	var m struct{ ID string }
	testkit.Must(t, json.Unmarshal([]byte(curl(t, "-H", "Content-Type: application/json", "-d", `{"disk_format": "raw", "container_format": "bare"}`, n.URL("/v2/images"))), &m))
	return m.ID
}

func randomFile(t *testing.T) string {
	t.Helper()
	b := testkit.Bytes(5<<20 + 3)
	name := filepath.Join(t.TempDir(), "image")
	testkit.Must(t, os.WriteFile(name, b, 0o600))
	return name
}

// findFile returns the file with this name in the folder of the servers.
func (s cliRunner) findFile(name string) string {
	s.t.Helper()
	found := strings.Fields(testenv.Run(s.t, nil, "find", s.data(), "-name", name))
	if len(found) != 1 {
		s.t.Fatalf("%s: %v", name, found)
	}
	return found[0]
}

// addLocation runs the command in a comment of the configuration.
func addLocation(t *testing.T, n *testenv.Node, id, config string) {
	t.Helper()
	_, line, ok := strings.Cut(config, "# curl ")
	if !ok {
		t.Fatalf("the configuration contains no command for a location:\n%s", config)
	}
	line, _, _ = strings.Cut(line, "\n")
	line = strings.NewReplacer("127.0.0.1:9292", n.API, "ID/", id+"/").Replace(line)
	testenv.Run(t, nil, "sh", "-c", "curl -sS --fail-with-body "+line)
}

// The servers of a killed daemon stop, and the next start works.
func TestStartAfterKilledDaemon(t *testing.T) {
	testenv.Need(t, "versitygw", "nginx")
	s := newRunner(t)
	start := []string{"start", "--only", "versitygw,nginx"}
	for _, next := range []func(){
		func() {},
		func() { s.run("not running", "stop"); s.checkNothingIsLeft() },
	} {
		s.run("default_store: s3", start...)
		testkit.Must(t, syscall.Kill(s.daemonPID(), syscall.SIGKILL))
		testkit.WaitUntil(t, "the daemon and its servers have stopped", func() bool { return s.daemonPID() == 0 && len(s.serverProcesses()) == 0 })
		next()
	}
	s.run("default_store: s3", start...)
	s.run("have stopped", "stop")
	s.checkNothingIsLeft()
}

// An interrupted start leaves no server.
func TestInterruptedStartStopsServers(t *testing.T) {
	testenv.Need(t, "nginx")
	s, fake := newRunner(t), t.TempDir()
	slow := "#!/bin/sh\nuntil [ -e " + fake + "/go ]; do sleep 0.05; done\n"
	testkit.Must(t, os.WriteFile(filepath.Join(fake, "versitygw"), []byte(slow), 0o755))
	t.Setenv("PATH", fake+":"+os.Getenv("PATH"))
	var out bytes.Buffer
	start := s.command("start", "--only", "versitygw,nginx")
	start.Stdout, start.Stderr = &out, &out
	testkit.Must(t, start.Start())
	runs := func(name string) bool { return strings.Contains(strings.Join(s.serverProcesses(), "\n"), name) }
	testkit.WaitUntil(t, "nginx and versitygw run", func() bool { return runs("nginx") && runs("versitygw") })
	testkit.Must(t, start.Process.Signal(syscall.SIGINT))
	testkit.WaitUntil(t, "nginx has stopped", func() bool { return !runs("nginx") })
	testkit.Must(t, os.WriteFile(filepath.Join(fake, "go"), nil, 0o600))
	if err := start.Wait(); err == nil || !strings.Contains(out.String(), "interrupted") {
		t.Errorf("%v: %s", err, out.String())
	}
	s.run("not running", "stop")
	s.checkNothingIsLeft()
}

// The pid file may contain the number of another process. The stop command must not signal
// it.
func TestStopSignalsNoOtherProcess(t *testing.T) {
	s := newRunner(t)
	testkit.Must(t, os.Mkdir(s.Dir, 0o755))
	other := exec.Command("sleep", "600")
	testkit.Must(t, other.Start())
	defer func() {
		testkit.Must(t, other.Process.Kill())
		if err := other.Wait(); err == nil || other.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL {
			t.Errorf("the stop command ended another process: %v", err)
		}
	}()
	testkit.Must(t, os.WriteFile(s.pid(), fmt.Append(nil, other.Process.Pid, "\n"), 0o600))
	s.run("not running", "stop")
}
