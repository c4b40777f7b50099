//go:build servers

package systest

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

// attached is a running `glimpse attach`.
type attached struct {
	t       *testing.T
	p       commandRunner
	args    []string
	cmd     *exec.Cmd
	command string // creates the disk of a guest
}

func attach(t *testing.T, endpoint, id, folder string, env ...string) *attached {
	t.Helper()
	a := &attached{t: t, p: commandRunner{t: t, endpoint: endpoint, env: env}, args: []string{"attach", "--folder", folder, id}}
	a.start()
	t.Cleanup(a.stop)
	return a
}

// start starts the command and waits until qemu can use the disk.
func (a *attached) start() {
	a.t.Helper()
	a.cmd = a.p.command(context.WithoutCancel(a.t.Context()), a.args...) // it ends after the test
	a.cmd.Stderr = os.Stderr
	out, err := a.cmd.StdoutPipe()
	testkit.Must(a.t, err)
	testkit.Must(a.t, a.cmd.Start())
	a.command, err = bufio.NewReader(out).ReadString('\n')
	testkit.Must(a.t, err)
}

func (a *attached) stop() {
	if err := a.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		a.t.Error(err)
	}
	if err := a.cmd.Wait(); a.cmd.ProcessState.ExitCode() != 0 {
		a.t.Error(err)
	}
}

func (a *attached) kill() {
	a.t.Helper()
	testkit.Must(a.t, a.cmd.Process.Kill())
	_ = a.cmd.Wait()
}

// A guest reads the disk in a qcow2 image. It sees no error when `glimpse attach` is killed and started
// again. The user may not hold images.
func TestAttachedDiskSurvivesKill(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "qemu-img", "qemu-io")
	k := testenv.Keystone(t)
	n := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	token := k.Token(t, "demo", "demopw", "demo")
	api, dir := on(t, n.API).withToken(token), t.TempDir()
	disk, image, guest := filepath.Join(dir, "disk"), filepath.Join(dir, "image"), filepath.Join(dir, "guest.qcow2")
	sparse(t, disk, 40<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", disk, image)
	id := api.create("attached", "qcow2")
	api.upload(id, image)

	a := attach(t, n.URL(""), id, filepath.Join(dir, "blocks"), "OS_TOKEN="+token)
	testenv.Run(t, nil, "sh", "-c", "cd "+dir+" && "+a.command)
	io := exec.CommandContext(t.Context(), "qemu-io", guest)
	in, err := io.StdinPipe()
	testkit.Must(t, err)
	out, err := io.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, io.Start())
	lines := bufio.NewScanner(out)
	read := func(off int) {
		t.Helper()
		_, err := fmt.Fprintf(in, "read %d 64k\n", off)
		testkit.Must(t, err)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "65536/65536") {
				return
			}
		}
		t.Fatal("qemu-io has read nothing")
	}
	read(0)
	a.kill()
	a.start()
	read(16 << 20)
	testkit.Must(t, in.Close())
	testkit.Must(t, io.Wait())
	testenv.Run(t, nil, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", disk, guest)

	t.Log("without a hold, the disk arrives although no guest reads it")
	unread := filepath.Join(dir, "unread")
	attach(t, n.URL(""), id, unread, "OS_TOKEN="+token)
	awaitDisks(a.p, []string{"--data", unread}, func(a disksAnswer) bool { return a.code == 0 && a.Disks[0].Complete })

	other := api.create("other", "vmdk")
	testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized", disk, image)
	api.upload(other, image)
	if code, _, said := a.p.run("attach", "--folder", filepath.Join(dir, "other"), other); code != 1 || !strings.Contains(said, "vmdk") {
		t.Errorf("exit code %d: %s", code, said)
	}
}
