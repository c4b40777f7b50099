package testenv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// Binary returns the path of the glimpse binary.
var Binary = shared(func(t testing.TB) string {
	bin, err := buildNode(nil)
	check(t, err)
	return bin
})

// binaryFolder begins the name of each folder with a binary of this version.
const binaryFolder = "glimpse-bin-"

// buildNode builds a binary in a new folder. The build inherits the settings of go test, so it reuses the compiled packages.
func buildNode(env []string, args ...string) (string, error) {
	dir, err := os.MkdirTemp("", binaryFolder)
	if err != nil {
		return "", err
	}
	AtExit(func() { _ = os.RemoveAll(dir) })
	bin := filepath.Join(dir, "glimpse")
	cmd := exec.Command("go", append(append([]string{"build", "-buildvcs=false", "-ldflags=-s"}, args...), "-o", bin, "glimpse/cmd/glimpse")...)
	cmd.Env = append(os.Environ(), env...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w: %s", err, out)
	}
	return bin, nil
}

// Node is a Glimpse node with its own data folder.
type Node struct {
	t          testing.TB
	bin        string
	Dir        string // data_dir
	API, Ops   string // host:port
	file       string // configuration file, or ""
	fileOnly   bool   // all settings are in the file
	sets       []string
	number     int // among the nodes of the test
	firstStart sync.Once
	p          *process
	stopping   bool                     // the node has received the signal of Stop
	runIn      func(func() error) error // calls the function that starts the process
	folders    []*FaultyFolder          // see Mount
}

// Glimpse starts a node on free ports. sets contains settings such as
// "cache.memory.size=64MiB". The node stops at the end of the test. The test fails if the
// node does not stop properly.
func Glimpse(t testing.TB, sets ...string) *Node {
	t.Helper()
	return startNode(t, Binary(t), sets)
}

func startNode(t testing.TB, bin string, sets []string) *Node {
	t.Helper()
	n := newNode(t, bin, sets)
	n.Start()
	return n
}

// NewGlimpse prepares a node like Glimpse but does not start it.
func NewGlimpse(t testing.TB, sets ...string) *Node {
	t.Helper()
	return newNode(t, Binary(t), sets)
}

func newNode(t testing.TB, bin string, sets []string) *Node {
	t.Helper()
	n := &Node{t: t, bin: bin, Dir: t.TempDir(), API: FreeAddress(t), Ops: FreeAddress(t), sets: sets}
	n.stopAtEnd()
	return n
}

// testNodes contains the nodes of each running test.
var testNodes struct {
	sync.Mutex
	byTest map[testing.TB][]*Node
}

// stopAtEnd stops the node at the end of the test if it is running. The nodes of a test receive the
// signal at the same time, because each node of a cluster needs a second to leave it.
func (n *Node) stopAtEnd() {
	n.runIn = func(start func() error) error { return start() }
	testNodes.Lock()
	defer testNodes.Unlock()
	if testNodes.byTest == nil {
		testNodes.byTest = map[testing.TB][]*Node{}
	}
	n.number = len(testNodes.byTest[n.t])
	testNodes.byTest[n.t] = append(testNodes.byTest[n.t], n)
	n.t.Cleanup(func() {
		testNodes.Lock()
		all := testNodes.byTest[n.t]
		delete(testNodes.byTest, n.t)
		testNodes.Unlock()
		for _, each := range all {
			if each.p != nil {
				each.Signal(syscall.SIGTERM)
				each.stopping = true
			}
		}
		if n.p != nil {
			n.Stop()
		}
	})
}

// GlimpseFromFile starts a node with a configuration file. sets overrides the file.
func GlimpseFromFile(t testing.TB, file string, sets ...string) *Node {
	t.Helper()
	n := newNode(t, Binary(t), sets)
	n.file = file
	n.Start()
	return n
}

// NewGlimpseFromFile prepares a node that has all settings in a configuration file. dir,
// api and ops must be the same as in the file. It does not start the node.
func NewGlimpseFromFile(t testing.TB, file, dir, api, ops string) *Node {
	t.Helper()
	n := &Node{t: t, bin: Binary(t), Dir: dir, API: api, Ops: ops, file: file, fileOnly: true}
	n.stopAtEnd()
	return n
}

// Args returns the flags for the configuration of the node. They are valid for serve and for
// other commands.
func (n *Node) Args() []string {
	if n.fileOnly {
		return []string{"--config", n.file}
	}
	all := []string{"data_dir=" + n.Dir, "listen.api=" + n.API, "listen.ops=" + n.Ops}
	if n.file == "" {
		all = append(all, "cache.memory.size=256MiB")
	}
	all = append(all, n.sets...)
	args := make([]string, 0, 2*len(all)+2)
	if n.file != "" {
		args = append(args, "--config", n.file)
	}
	for _, s := range all {
		args = append(args, "--set", s)
	}
	return args
}

// SetBinary sets the binary for the next Start.
func (n *Node) SetBinary(bin string) { n.bin = bin }

// SetFile sets the configuration file for the next Start.
func (n *Node) SetFile(file string) { n.file = file }

// Binary returns the path of the binary.
func (n *Node) Binary() string { return n.bin }

// Start starts the node with additional settings and waits until it is ready. The first node beside a Glance
// claims the database.
func (n *Node) Start(sets ...string) {
	n.t.Helper()
	n.sets = append(n.sets, sets...)
	n.stopping = false
	n.firstStart.Do(n.fixID)
	check(n.t, n.runIn(func() error {
		cmd := exec.Command(program(n.t, n.bin), append([]string{"serve"}, n.Args()...)...)
		cmd.Env = Environ()
		ShowFolders(cmd, n.folders...)
		n.p = launchCommand(n.t, n.Dir+".log", cmd)
		return nil
	}))
	check(n.t, n.p.waitUntilReady("http://"+n.Ops+"/readyz"))
	n.claimFromGlance()
}

// Stop sends SIGTERM and waits for the end of the process. The test fails if the node
// reports an error.
func (n *Node) Stop() {
	n.t.Helper()
	if n.stopping { // a second SIGTERM would cancel the running transfers
		n.p.stop(syscall.Signal(0))
	} else {
		n.p.stop(syscall.SIGTERM)
	}
	if code := n.p.cmd.ProcessState.ExitCode(); code != 0 {
		n.t.Errorf("the node ended with %d: %s", code, n.tail())
	}
	for _, bad := range []string{"panic", "DATA RACE", "fatal error"} {
		if strings.Contains(n.Log(), bad) {
			n.t.Errorf("%s in the log: %s", bad, n.tail())
		}
	}
	n.p = nil
}

// Kill simulates a crash.
func (n *Node) Kill() { n.p.stop(syscall.SIGKILL); n.p = nil }

// Signal sends a signal to the process. See Done.
func (n *Node) Signal(s os.Signal) { _ = n.p.cmd.Process.Signal(s) }

// Done returns a channel that is closed at the end of the process. A test that ends the
// process by Signal must call MarkStopped afterwards.
func (n *Node) Done() <-chan struct{} { return n.p.done }

// MarkStopped records that the process has ended, so that the end of the test does not stop
// it again.
func (n *Node) MarkStopped() { n.p = nil }

// IsRunning reports whether the test has started the node, and has not stopped it.
func (n *Node) IsRunning() bool { return n.p != nil }

// PID returns the id of the process.
func (n *Node) PID() int { return n.p.cmd.Process.Pid }

// URL returns a URL of the Image API.
func (n *Node) URL(path string) string { return "http://" + n.API + path }

// Log returns the log since the first start.
func (n *Node) Log() string {
	b, err := os.ReadFile(n.Dir + ".log")
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (n *Node) tail() string {
	l := n.Log()
	return l[max(0, len(l)-4000):]
}
