package file

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"glimpse/backends"
	"glimpse/registry/base/vfs"

	"golang.org/x/sys/unix"
)

// Identify implements backends.Identifier. It uses no inode, because two mounts of one share can invent different ones.
func (s *Store) Identify(ctx context.Context, at backends.Locator) (backends.Identity, []backends.Container, error) {
	p, err := s.resolveLocation(at)
	if err != nil {
		return backends.Identity{}, nil, err
	}
	var id backends.Identity
	err = p.callsFor(reads, p.name).call(ctx, func() error {
		path, err := filepath.EvalSymlinks(filepath.Join(p.path, p.name))
		if err != nil {
			return err
		}
		var file unix.Statx_t
		err = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_FORCE_SYNC, unix.STATX_MTIME, &file)
		if err == nil && file.Mask&unix.STATX_MTIME != 0 { // without the time, a test object decides
			id.Modified = time.Unix(file.Mtime.Sec, int64(file.Mtime.Nsec))
		}
		var system unix.Statfs_t
		id.Place, id.Lags = filepath.Dir(path), unix.Statfs(path, &system) != nil || !vfs.IsLocal(&system)
		return nil
	}, nil)
	if err != nil {
		return backends.Identity{}, nil, err
	}
	return id, []backends.Container{func(ctx context.Context, step backends.TestStep, name string) error {
		return p.callsFor(reads, name).call(ctx, func() error { return runTestStep(id.Place, step, name) }, nil)
	}}, nil
}

// runTestStep blocks. Opening the folder makes an NFS client compare its cache of names with the server.
func runTestStep(folder string, step backends.TestStep, name string) error {
	root, err := os.OpenRoot(folder)
	if err != nil {
		return errUnmounted
	}
	defer root.Close()
	switch step {
	case backends.WriteTest:
		return root.WriteFile(name, nil, 0o600)
	case backends.RemoveTest:
		return root.Remove(name)
	}
	_, err = root.Lstat(name)
	return err
}
