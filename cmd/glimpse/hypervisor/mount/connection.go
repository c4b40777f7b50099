package mount

import (
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// statCached returns the device and the inode number of a file. It sends no request to the file system, which may be
// the one that this process serves.
func statCached(path string) (device, inode uint64, err error) {
	var st unix.Statx_t
	err = unix.Statx(unix.AT_FDCWD, path, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
	return unix.Mkdev(st.Dev_major, st.Dev_minor), st.Ino, err
}

// raiseLimits sets maxBackground for a mount. The kernel keeps the limits of the first worker, which can be an earlier
// version.
func raiseLimits(device uint64) error {
	// This instance of /sys/fs/fuse/connections has no mount point, and exists also where the host has not mounted one.
	fs, err := unix.Fsopen("fusectl", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("open fusectl: %w", err)
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return fmt.Errorf("create fusectl: %w", err)
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("mount fusectl: %w", err)
	}
	defer unix.Close(root)
	for _, limit := range []string{"max_background", "congestion_threshold"} {
		name := fmt.Sprintf("%d/%s", unix.Major(device)<<20|unix.Minor(device), limit)
		fd, err := unix.Openat(root, name, unix.O_WRONLY|unix.O_CLOEXEC, 0)
		if err == nil {
			_, err = unix.Write(fd, []byte(strconv.Itoa(maxBackground)))
			err = errors.Join(err, unix.Close(fd))
		}
		if err != nil {
			return fmt.Errorf("write %s of fusectl: %w", name, err)
		}
	}
	return nil
}
