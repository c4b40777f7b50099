//go:build servers

package main

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"glimpse/bench/testkit"
)

// Operators run the commands as root, and the node of the packages runs as its own user.
func TestFilesOfCommandsBelongToNode(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can create files for other users")
	}
	const user = 65534
	data, err := os.MkdirTemp("", "glimpse-owner-") // other users can't enter t.TempDir
	testkit.Must(t, err)
	defer os.RemoveAll(data)
	testkit.Must(t, os.Chown(data, user, user))
	for _, args := range [][]string{{"db", "sync"}, {"store", "check"}} {
		cmd := exec.CommandContext(t.Context(), os.Args[0], append(args, "--set", "data_dir="+data)...)
		cmd.Env = append(os.Environ(), "RUN_GLIMPSE=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	count := 0
	err = filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		if err != nil {
			return err
		}
		if owner := st.Sys().(*syscall.Stat_t).Uid; owner != user {
			t.Errorf("%s belongs to user %d", path, owner)
		}
		count++
		return nil
	})
	if err != nil || count < 4 {
		t.Errorf("%d files, %v", count, err)
	}
}
