//go:build servers

package clients

import (
	"bufio"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/tests/systest/nodetest"
)

// A guest reads the disk in a qcow2 image. It sees no error when `glimpse attach` is killed and started
// again. The user may not hold images.
func TestAttachedDiskSurvivesKill(t *testing.T) {
	t.Parallel()
	testenv.Need(t, "qemu-img", "qemu-io")
	k := testenv.Keystone(t)
	n := testenv.Glimpse(t, "auth.mode=keystone", "auth.keystone.auth_url="+k.URL, "auth.keystone.username=glance", "auth.keystone.password=glancepw")
	token := k.Token(t, "demo", "demopw", "demo")
	api, dir := nodetest.On(t, n.API).WithToken(token), t.TempDir()
	disk, image, guest := filepath.Join(dir, "disk"), filepath.Join(dir, "image"), filepath.Join(dir, "guest.qcow2")
	nodetest.WriteSparse(t, disk, 40<<20)
	testenv.Run(t, nil, "qemu-img", "convert", "-c", "-f", "raw", "-O", "qcow2", disk, image)
	id := api.Create("attached", "qcow2")
	api.Upload(id, image)

	a := nodetest.Attach(t, n.URL(""), id, filepath.Join(dir, "blocks"), "OS_TOKEN="+token)
	testenv.Run(t, nil, "sh", "-c", "cd "+dir+" && "+a.Command)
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
	a.Kill()
	a.Start()
	read(16 << 20)
	testkit.Must(t, in.Close())
	testkit.Must(t, io.Wait())
	testenv.Run(t, nil, "qemu-img", "compare", "-f", "raw", "-F", "qcow2", disk, guest)

	t.Log("without a hold, the disk arrives although no guest reads it")
	unread := filepath.Join(dir, "unread")
	nodetest.Attach(t, n.URL(""), id, unread, "OS_TOKEN="+token)
	awaitDisks(a.Runner, []string{"--data", unread}, func(a disksAnswer) bool {
		return a.code == 0 && a.Disks[0].Complete
	})

	other := api.Create("other", "vmdk")
	testenv.Run(t, nil, "qemu-img", "convert", "-f", "raw", "-O", "vmdk", "-o", "subformat=streamOptimized", disk, image)
	api.Upload(other, image)
	if code, _, said := a.Runner.Run("attach", "--folder", filepath.Join(dir, "other"), other); code != 1 || !strings.Contains(said, "vmdk") {
		t.Errorf("exit code %d: %s", code, said)
	}
}
