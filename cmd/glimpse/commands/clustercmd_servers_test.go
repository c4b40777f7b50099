//go:build servers

package commands

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// The packages run the node as its own user, and operators run this command as root.
func TestNodeCanReadItsCertificateIfRootCreatesIt(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can create files for other users")
	}
	const user = 65534
	dir, data := t.TempDir(), t.TempDir()
	testkit.Must(t, os.Chown(data, user, user))
	if code, _, errs := runCommand("cluster", "init", "--label", "x", "--dir", dir); code != 0 {
		t.Fatal(errs)
	}
	args := []string{"cluster", "cert", "--ca", dir + "/ca.pem", "--ca-key", dir + "/ca-key.pem"}
	for _, set := range []string{
		"data_dir=" + data, "cluster.label=x", "registry.url=mysql://u:p@127.0.0.1:1/d", "cluster.keyring_file=" + dir + "/gossip.keys",
		"cluster.tls.ca=" + data + "/ca.pem", "cluster.tls.cert=" + data + "/node.pem", "cluster.tls.key=" + data + "/node-key.pem",
	} {
		args = append(args, "--set", set)
	}
	if code, _, errs := runCommand(args...); code != 0 {
		t.Fatal(errs)
	}
	for name, mode := range map[string]os.FileMode{"node-id": 0o640, "ca.pem": 0o644, "node.pem": 0o644, "node-key.pem": 0o600} {
		st, err := os.Stat(filepath.Join(data, name))
		testkit.Must(t, err)
		if owner := st.Sys().(*syscall.Stat_t).Uid; owner != user || st.Mode() != mode {
			t.Errorf("%s belongs to user %d and has the mode %s", name, owner, st.Mode())
		}
	}
}
