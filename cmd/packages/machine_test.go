package packages

import (
	"io/fs"
	"path/filepath"
	"syscall"
)

// machine is a small Debian in a folder, with the real dpkg and, after boot, the real systemd.
type machine struct {
	root string
	init int // the process id of systemd; 0 before boot
}

// removeGroups removes the control groups that systemd has created.
func removeGroups(name string) {
	for _, root := range []string{"/sys/fs/cgroup/systemd/", "/sys/fs/cgroup/"} {
		var dirs []string
		_ = filepath.WalkDir(root+name, func(path string, d fs.DirEntry, err error) error {
			if err == nil && d.IsDir() {
				dirs = append(dirs, path)
			}
			return nil
		})
		for i := len(dirs) - 1; i >= 0; i-- {
			_ = syscall.Rmdir(dirs[i])
		}
	}
}
