//go:build servers

package commands

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

const nodeUser = 65534

// installation is a folder of root with a configuration, whose subfolders belong to the user of the node.
type installation struct {
	t      *testing.T
	dir    string
	config string
}

func newInstallation(t *testing.T) installation {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("only root can create files for other users")
	}
	dir, err := os.MkdirTemp("", "glimpse-owner-") // other users can't enter t.TempDir
	testkit.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	testkit.Must(t, os.Chmod(dir, 0o755))
	testkit.Must(t, os.Mkdir(dir+"/root", 0o700))
	for _, name := range []string{"data", "other"} {
		testkit.Must(t, os.Mkdir(filepath.Join(dir, name), 0o750))
		testkit.Must(t, os.Chown(filepath.Join(dir, name), nodeUser, nodeUser))
	}
	i := installation{t, dir, dir + "/glimpse.yaml"}
	testkit.Must(t, os.WriteFile(i.config, []byte(i.fill(`
data_dir: DIR/data
listen: {api: "127.0.0.1:0", ops: "unix:ops.sock"}
registry: {url: "sqlite:DIR/other/database/registry.db"}
cache: {memory: {size: 64MiB}, disk: {size: 64MiB, path: DIR/other/cache, min_free: 0%}}
stores: {main: {type: file, path: DIR/other/stores/main}}`)), 0o644))
	return i
}

func (i installation) fill(text string) string { return strings.ReplaceAll(text, "DIR", i.dir) }

// command returns a command of root.
func (i installation) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(i.t.Context(), "/proc/self/exe", strings.Fields(i.fill(line))...)
	cmd.Dir, cmd.Env = i.dir, append(os.Environ(), "RUN_GLIMPSE=1", "GLIMPSE_CONFIG="+i.config)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a node must not outlive a test that runs out of time
	return cmd
}

func (i installation) run(lines ...string) {
	i.t.Helper()
	for _, line := range lines {
		if out, err := i.command(line).CombinedOutput(); err != nil {
			i.t.Fatalf("%s: %v\n%s", line, err, out)
		}
		i.expectOwners(line)
	}
}

// expectOwners requires that root has no file in the folders of the node, and the node none in that of root.
func (i installation) expectOwners(after string) {
	i.t.Helper()
	for folder, want := range map[string]uint32{"data": nodeUser, "other": nodeUser, "root": 0} {
		testkit.Must(i.t, filepath.WalkDir(filepath.Join(i.dir, folder), func(path string, d fs.DirEntry, _ error) error {
			var st syscall.Stat_t
			err := syscall.Lstat(path, &st)
			if isCAKey := d.Name() == "ca-key.pem"; isCAKey && st.Uid != 0 || !isCAKey && st.Uid != want {
				i.t.Errorf("after %s, %s belongs to user %d", after, path, st.Uid)
			}
			return err
		}))
	}
}

// runUntilServing starts a node, and kills it when it serves. It returns the log.
func runUntilServing(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var log testkit.Log
	cmd.Stderr = &log
	testkit.Must(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	testkit.WaitUntil(t, "the start", func() bool { return log.Count("msg=serving")+log.Count("glimpse: ") > 0 })
	if log.Count("msg=serving") == 0 {
		t.Fatalf("the node does not start: %s", &log)
	}
	return log.String()
}

// Operators run the commands as root, and the node of the packages runs as its own user.
func TestFilesOfCommandsBelongToNode(t *testing.T) {
	i := newInstallation(t)
	const cluster = " --set cluster.label=x --set registry.url=mysql://u:p@127.0.0.1:1/d --set cluster.keyring_file=DIR/data/new/gossip.keys" +
		" --set cluster.tls.ca=DIR/data/tls/ca.pem --set cluster.tls.cert=DIR/data/tls/node.pem --set cluster.tls.key=DIR/other/tls/key.pem"
	i.run("serve --check --connect", "db sync", "db backup DIR/root/backup", "db metadefs export DIR/root/metadefs",
		"db restore DIR/root/backup --set registry.url=sqlite:DIR/data/restored/registry.db",
		"db sync --set data_dir=DIR/missing --set registry.url=sqlite:DIR/other/second/registry.db",
		"store check --set data_dir=DIR/missing --set registry.url=sqlite:DIR/other/second/registry.db",
		"cluster init --label x --dir DIR/data/new", "cluster init --label x --dir DIR/root/ca",
		"cluster cert --ca DIR/root/ca/ca.pem --ca-key DIR/root/ca/ca-key.pem"+cluster,
		"serve --check --connect", "store check", "db check", "db purge", "cache list", "support DIR/root/support.tar.gz")

	runUntilServing(t, i.command("serve"))
	i.expectOwners("serve")
	asUser := i.command("serve")
	asUser.SysProcAttr.Credential = &syscall.Credential{Uid: nodeUser, Gid: nodeUser}
	runUntilServing(t, asUser)

	testkit.Must(t, os.Mkdir(i.dir+"/of-group", 0o770)) // only the lock shows the user of this node
	testkit.Must(t, os.Rename(i.dir+"/data/lock", i.dir+"/of-group/lock"))
	i.run("db sync --set data_dir=DIR/of-group --set registry.url=sqlite:registry.db")
	if u := findOwner(i.dir + "/of-group/registry.db"); u == nil || u.Uid != nodeUser {
		t.Errorf("the database belongs to %+v", u)
	}
}

// A node that runs as root keeps doing so, whoever owns its folder.
func TestCommandsForNodeOfRootStayRoot(t *testing.T) {
	i := newInstallation(t)
	testkit.Must(t, os.WriteFile(i.dir+"/data/lock", nil, 0o600))
	for _, line := range []string{"db sync", "store check --set stores.main.path=DIR/root/images"} {
		if out, err := i.command(line).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}

// The node gets its own view of /proc/self/cgroup and /sys/fs/cgroup, so that the test works with both versions of cgroups.
func TestLimitOfOwnCgroupShrinksMemoryCache(t *testing.T) {
	i := newInstallation(t)
	program, err := os.Executable()
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(i.dir+"/cgroup", []byte("0::/system.slice/glimpse.service\n"), 0o644))
	inCgroup := func(limit int, line string) *exec.Cmd {
		cmd := i.command(line + " --set cache.memory.size=512MiB")
		script := fmt.Sprintf(`mount -t tmpfs none /sys/fs/cgroup && mount --bind cgroup /proc/$$/cgroup && cd /sys/fs/cgroup &&
			mkdir -p system.slice/glimpse.service && echo %d >system.slice/glimpse.service/memory.max && exec "$@"`, limit<<20)
		cmd.Path, cmd.Args = "/bin/sh", append([]string{"sh", "-c", script, "sh", program}, cmd.Args[1:]...)
		cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS
		return cmd
	}
	for limit, want := range map[int]string{400: `memory_cache="270 MiB"`, 10: "memory_cache=", 1000: ""} {
		checked, err := inCgroup(limit, "serve --check").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, checked)
		}
		for _, log := range []string{string(checked), runUntilServing(t, inCgroup(limit, "serve"))} {
			if strings.Contains(log, "MemoryMax=") != (want != "") || !strings.Contains(log, want) {
				t.Errorf("with %d MiB: %s", limit, log)
			}
		}
	}
}
