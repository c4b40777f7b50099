package testenv

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"glimpse/bench/testenv/faultfs"
)

// FolderFault describes the state of a FaultyFolder. The zero value is a healthy folder.
type FolderFault = faultfs.Fault

// FaultyFolder is a second view of a folder, with faults that a test can switch.
//
// A separate process serves the view. That process removes the mount also after a crash of the test.
type FaultyFolder struct {
	Dir  string // the folder itself, which always works
	Path string // the view

	t       testing.TB
	mu      sync.Mutex
	orders  *json.Encoder
	answers *json.Decoder
}

// NewFaultyFolder mounts a healthy view of dir until the end of the test. Create the view before the nodes
// that use it, so that the nodes stop first.
func NewFaultyFolder(t testing.TB, dir string) *FaultyFolder {
	t.Helper()
	NeedFile(t, "/dev/fuse")
	if os.Geteuid() != 0 {
		skipWithout(t, "mounts need root")
	}
	f := &FaultyFolder{Dir: dir, Path: t.TempDir(), t: t}
	cmd := exec.Command(thisProgram)
	cmd.Args = []string{folderServer, f.Dir, f.Path}
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not end the server before the test
	orders, err := cmd.StdinPipe()
	check(t, err)
	answers, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		orders.Close()
		if err := cmd.Wait(); err != nil {
			_ = syscall.Unmount(f.Path, syscall.MNT_DETACH) // fails if the server never mounted the view
			t.Errorf("the server of %s: %v", f.Path, err)
		}
	})
	f.orders, f.answers = json.NewEncoder(orders), json.NewDecoder(answers)
	f.Heal() // waits for the mount
	return f
}

// Set replaces the fault, also for open files and for the calls that wait.
func (f *FaultyFolder) Set(fault FolderFault) { f.send(&fault) }

// Heal ends the fault.
func (f *FaultyFolder) Heal() { f.Set(FolderFault{}) }

// Counts returns the bytes that have passed the view, and the number of calls that wait.
func (f *FaultyFolder) Counts() faultfs.Counts { return f.send(nil) }

func (f *FaultyFolder) send(fault *FolderFault) (counts faultfs.Counts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	check(f.t, f.orders.Encode(fault))
	check(f.t, f.answers.Decode(&counts))
	return counts
}

// Mount makes the node see the view at f.Dir, from the next Start on. Other nodes still see the healthy folder there.
func (n *Node) Mount(f *FaultyFolder) { n.folders = append(n.folders, f) }

// ShowFolders does the same as Node.Mount for any command that has not started. The program gets its own mount namespace.
func ShowFolders(cmd *exec.Cmd, folders ...*FaultyFolder) {
	if len(folders) == 0 {
		return
	}
	args := []string{folderUser}
	for _, f := range folders {
		args = append(args, f.Path, f.Dir)
	}
	cmd.Args = slices.Concat(args, []string{"--", cmd.Path}, cmd.Args[1:])
	cmd.Path = thisProgram
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Unshareflags |= syscall.CLONE_NEWNS
}

// A program that imports this package starts itself again under these names.
const (
	thisProgram  = "/proc/self/exe"
	folderServer = "testenv-folder-server"
	folderUser   = "testenv-folder-user"
)

func init() {
	var err error
	switch os.Args[0] {
	case folderServer:
		signal.Ignore(syscall.SIGPIPE)
		err = faultfs.Serve(os.Args[1], os.Args[2], os.Stdin, os.Stdout)
	case folderUser:
		end := slices.Index(os.Args, "--")
		err = mountAndExec(os.Args[1:end], os.Args[end+1:])
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, os.Args[0], err)
		os.Exit(1)
	}
	os.Exit(0)
}

// mountAndExec runs in a new mount namespace. paths contains pairs of a view and its folder.
func mountAndExec(paths, command []string) error {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return err
	}
	// The namespace has copies of the mounts of other tests, and would keep their file systems alive.
	thisTest := filepath.Dir(paths[0]) + "/"
	for line := range strings.Lines(string(mounts)) {
		point := strings.Fields(line)[1]
		isOwn := strings.HasPrefix(point, thisTest) || strings.HasPrefix(thisTest, point+"/") || slices.Contains(paths, point)
		if !isOwn && strings.HasPrefix(point, filepath.Clean(os.TempDir())+"/") {
			_ = syscall.Unmount(point, syscall.MNT_DETACH) // the other test may have removed its folder
		}
	}
	for pair := range slices.Chunk(paths, 2) {
		if err := syscall.Mount(pair[0], pair[1], "", syscall.MS_BIND, ""); err != nil {
			return fmt.Errorf("mount at %s: %w", pair[1], err)
		}
	}
	return syscall.Exec(command[0], command, os.Environ())
}
