//go:build servers

package clients

import (
	"context"
	"crypto/sha1"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// disksAnswer is the result of glimpse disks.
type disksAnswer struct {
	code    int
	Process string
	Disks   []struct {
		Image     string
		Guests    []string
		Processes []int
		Complete  bool
		Obstacle  string
		Waiting   int `json:"waiting_reads"`
	}
}

func askDisks(p nodetest.CommandRunner, args ...string) (a disksAnswer) {
	p.T.Helper()
	cmd := p.Command(p.T.Context(), append([]string{"disks", "--json"}, args...)...)
	cmd.Stdout, cmd.Stderr = nil, os.Stderr
	out, _ := cmd.Output() // the exit code is a part of the answer
	a.code = cmd.ProcessState.ExitCode()
	if len(out) > 0 {
		testkit.Must(p.T, json.Unmarshal(out, &a))
	}
	return a
}

func awaitDisks(p nodetest.CommandRunner, args []string, isRight func(disksAnswer) bool) {
	p.T.Helper()
	testkit.Eventually(p.T, func() (bool, string) {
		a := askDisks(p, args...)
		return len(a.Disks) == 1 && isRight(a), fmt.Sprintf("%+v", a)
	})
}

// findChild returns the first process that another one has started.
func findChild(t *testing.T, parent int) (pid int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", parent))
	for _, list := range lists {
		b, _ := os.ReadFile(list)
		if _, err := fmt.Sscan(string(b), &pid); err == nil {
			return pid
		}
	}
	t.Skip("the kernel does not list the children of a process")
	return 0
}

func TestOperatorSeesWhetherGuestWouldStop(t *testing.T) {
	t.Parallel()
	testenv.NeedFile(t, "/dev/fuse")
	testenv.Need(t, "qemu-img", "dd")
	if os.Getuid() != 0 {
		t.Skip("only root can mount")
	}
	n := testenv.Glimpse(t)
	api, file := nodetest.On(t, n.API), filepath.Join(t.TempDir(), "disk")
	nodetest.WriteRandom(t, file, 40<<20)
	id := api.Create("used", "raw")
	api.Upload(id, file)
	p := nodetest.CommandRunner{T: t, Endpoint: n.URL("")}
	instances, data := t.TempDir(), filepath.Join(t.TempDir(), "data")
	base, guest := filepath.Join(instances, "_base"), filepath.Join(instances, "11111111-2222-3333-4444-555555555555")
	testkit.Must(t, os.Mkdir(base, 0o755))
	testkit.Must(t, os.Mkdir(guest, 0o755))
	mount := p.Command(context.WithoutCancel(t.Context()), "mount", base, "--data", data)
	mount.Stderr = os.Stderr
	testkit.Must(t, mount.Start())
	stop := sync.OnceFunc(func() {
		testkit.Must(t, mount.Process.Signal(syscall.SIGTERM))
		testkit.Must(t, mount.Wait())
	})
	t.Cleanup(stop)
	disk, args := filepath.Join(base, fmt.Sprintf("%x", sha1.Sum([]byte(id)))), []string{base}
	testkit.WaitUntil(t, "the disk exists", func() bool { _, err := os.Stat(disk); return err == nil })
	statusHasHost := func() bool {
		_, text := nodetest.On(t, n.Ops).Text("GET", "/status.json", "")
		return strings.Contains(text, `"kind":"incomplete_disks"`)
	}

	t.Log("an incomplete disk matters only with a guest")
	awaitDisks(p, args, func(a disksAnswer) bool {
		return a.code == 0 && a.Disks[0].Image == id && !a.Disks[0].Complete
	})
	testenv.Run(t, nil, "qemu-img", "create", "-u", "-f", "qcow2", "-F", "raw", "-b", disk, guest+"/disk", "40M")
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 8 && len(a.Disks[0].Guests) == 1 })
	if a := askDisks(p, base, "--data", t.TempDir()); a.code != 2 {
		t.Errorf("with the data of another mount: %+v", a)
	}

	t.Log("a read waits")
	n.Stop()
	read := exec.CommandContext(t.Context(), "dd", "if="+disk, "of=/dev/null", "bs=4096", "skip=8000", "count=1")
	testkit.Must(t, read.Start())
	awaitDisks(p, args, func(a disksAnswer) bool {
		d := a.Disks[0]
		return a.code == 8 && d.Waiting > 0 && len(d.Processes) == 1 && strings.Contains(d.Obstacle, n.API)
	})
	n.Start()
	testkit.Must(t, read.Wait())

	t.Log("the disk becomes complete")
	open, err := os.Open(disk)
	testkit.Must(t, err)
	defer open.Close()
	_, err = open.Read(make([]byte, 1))
	testkit.Must(t, err)
	testkit.WaitUntil(t, "the status names the host", statusHasHost)
	testenv.Run(t, nil, "touch", "-c", disk)
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 0 && a.Disks[0].Complete })
	testkit.WaitUntil(t, "the status forgets the host", func() bool { return !statusHasHost() })
	testkit.Must(t, open.Close())

	t.Log("the worker hangs")
	worker := findChild(t, mount.Process.Pid)
	testkit.Must(t, syscall.Kill(worker, syscall.SIGSTOP))
	a := askDisks(p, base)
	testkit.Must(t, syscall.Kill(worker, syscall.SIGCONT))
	if a.code != 8 || a.Process != "hanging" || len(a.Disks) != 1 || !a.Disks[0].Complete {
		t.Errorf("%+v", a)
	}

	t.Log("the mount is stopped, and then the guest gets a normal file")
	stop()
	args = append(args, "--data", data)
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 8 && a.Process == "stopped" })
	testkit.Must(t, os.Rename(file, disk))
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 0 && a.Process == "stopped" })
	if a := askDisks(p, base, "--data", t.TempDir()); a.code != 1 {
		t.Errorf("with a wrong folder: %+v", a)
	}
}

func TestAttachCompletesItsDisk(t *testing.T) {
	t.Parallel()
	p, id := startNodeWithDisk(t)
	folder := t.TempDir()
	a := &nodetest.Attached{T: t, Runner: p, Args: []string{"attach", id, "--folder", folder}}
	a.Start()
	args := []string{"--data", folder}
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 8 && a.Process == "running" })
	a.Stop()
	a.Args = append(a.Args, "--complete")
	a.Start()
	t.Cleanup(a.Stop)
	awaitDisks(p, args, func(a disksAnswer) bool { return a.code == 0 && a.Disks[0].Complete })
}
