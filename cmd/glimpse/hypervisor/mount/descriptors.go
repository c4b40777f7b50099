package mount

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

var errUnmounted = errors.New("the folder was unmounted")

// storeName is the name of the descriptors in systemd's store.
const storeName = "glimpse-mount"

const (
	deviceName = "/dev/fuse"
	// requestsLink begins the link of the memory for requests in /proc.
	requestsLink = "/memfd:" + requestsName
	// firstDescriptor is the number of the first descriptor that a process gets from systemd, or from the parent of a worker.
	firstDescriptor = 3
)

// descriptors must stay open while the folder is mounted. If all copies of device were closed, reads would
// fail.
type descriptors struct {
	device   *os.File // deviceName. It must not be cloned: requests of a clone end with its last user.
	requests *os.File
	folder   *os.File // the folder below the mount
}

// adoptDescriptors returns the descriptors of the previous worker, if there was one.
func adoptDescriptors() (d descriptors, found bool, err error) {
	n, _ := strconv.Atoi(os.Getenv("LISTEN_FDS"))
	pid := os.Getenv("LISTEN_PID") // not set by keep, which can't know it in advance
	if n == 0 || pid != "" && pid != strconv.Itoa(os.Getpid()) {
		return d, false, nil
	}
	for fd := firstDescriptor; fd < firstDescriptor+n; fd++ {
		var st unix.Stat_t
		if err := unix.Fstat(fd, &st); err != nil {
			return d, false, fmt.Errorf("descriptor %d: %w", fd, err)
		}
		unix.CloseOnExec(fd)
		switch f := os.NewFile(uintptr(fd), "adopted"); st.Mode & unix.S_IFMT {
		case unix.S_IFCHR:
			d.device = f
		case unix.S_IFREG:
			d.requests = f
		case unix.S_IFDIR:
			d.folder = f
		}
	}
	for _, name := range []string{"LISTEN_FDS", "LISTEN_PID", "LISTEN_FDNAMES"} {
		os.Unsetenv(name)
	}
	if d.device == nil || d.requests == nil || d.folder == nil {
		return d, false, errors.New("the unit has other descriptors than those of the mount")
	}
	return d, true, nil
}

// createDescriptors prepares the mount of a folder. If the folder is mounted, and its worker has lost its parent, it returns
// the descriptors of this mount.
func createDescriptors(dir string) (d descriptors, err error) {
	open := func() (*os.File, error) { return os.OpenFile(dir, unix.O_DIRECTORY, 0) }
	if d.folder, err = open(); errors.Is(err, unix.ENOTCONN) {
		// The previous mount has lost its descriptors.
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			return d, fmt.Errorf("unmount %s: %w", dir, err)
		}
		d.folder, err = open()
	}
	if errors.Is(err, os.ErrNotExist) {
		return d, fmt.Errorf("%w; create the folder, with Nova's user as its owner", err)
	}
	if err != nil {
		return d, err
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(int(d.folder.Fd()), &fs); err != nil {
		return d, err
	}
	if fs.Type == unix.FUSE_SUPER_MAGIC {
		if err := d.folder.Close(); err != nil {
			return d, err
		}
		return takeOver(dir)
	}
	if d.requests, err = createRequests(); err != nil {
		return d, err
	}
	fd, err := unix.Open(deviceName, unix.O_RDWR|unix.O_CLOEXEC, 0) // os.OpenFile would make it non-blocking
	if err != nil {
		return d, fmt.Errorf("%s: %w", deviceName, err)
	}
	d.device = os.NewFile(uintptr(fd), deviceName)
	return d, nil
}

func (d descriptors) list() []*os.File { return []*os.File{d.device, d.requests, d.folder} }

// mount covers the folder.
func (d descriptors) mount(dir string) error {
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other,default_permissions,max_read=%d", d.device.Fd(), maxData)
	if err := unix.Mount("glimpse", dir, "fuse.glimpse", unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return fmt.Errorf("mount %s: %w", dir, err)
	}
	return nil
}

// isMounted reports whether the kernel still sends requests.
func (d descriptors) isMounted() bool {
	p := []unix.PollFd{{Fd: int32(d.device.Fd()), Events: unix.POLLIN}}
	_, err := unix.Poll(p, 0)
	return err != nil || p[0].Revents&unix.POLLERR == 0
}

// takeOver returns the descriptors of a mounted folder whose worker has lost its parent. It ends this worker, and the caller
// starts the next one.
func takeOver(dir string) (d descriptors, err error) {
	path, err := filepath.Abs(dir)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return d, err
	}
	pid := findWorker(path)
	if pid == 0 {
		return d, fmt.Errorf("%s is mounted already; to mount it again, first run \"umount %s\"", dir, dir)
	}
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return d, fmt.Errorf("process %d: %w", pid, err)
	}
	defer unix.Close(process)
	for i, f := range []**os.File{&d.device, &d.requests, &d.folder} {
		fd, err := unix.PidfdGetfd(process, firstDescriptor+i, 0)
		if err != nil {
			return d, fmt.Errorf("take over the folder from process %d: %w", pid, err)
		}
		*f = os.NewFile(uintptr(fd), "adopted")
	}
	// If two processes take over the same folder, at least one of them sees the other here. Two workers would execute the
	// same requests.
	if !slices.Equal(d.listUsers(), []int{pid}) {
		return d, fmt.Errorf("%s is mounted already, by a process that still runs", dir)
	}
	if err := unix.PidfdSendSignal(process, unix.SIGKILL, nil, 0); err != nil {
		return d, fmt.Errorf("end process %d: %w", pid, err)
	}
	for err = unix.EINTR; errors.Is(err, unix.EINTR); {
		_, err = unix.Poll([]unix.PollFd{{Fd: int32(process), Events: unix.POLLIN}}, -1)
	}
	return d, err
}

// findWorker returns the worker of a folder, or 0.
func findWorker(dir string) int {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, p := range processes {
		link := func(i int) string {
			to, _ := os.Readlink(fmt.Sprintf("%s/fd/%d", p, firstDescriptor+i))
			return to
		}
		if link(0) == deviceName && strings.HasPrefix(link(1), requestsLink) && link(2) == dir {
			pid, _ := strconv.Atoi(filepath.Base(p))
			return pid
		}
	}
	return 0
}

// listUsers returns the other processes that have the memory for requests: a worker, its parent, or systemd.
func (d descriptors) listUsers() (pids []int) {
	own, err := d.requests.Stat()
	if err != nil {
		return nil
	}
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, f := range files {
		if to, _ := os.Readlink(f); !strings.HasPrefix(to, requestsLink) {
			continue
		}
		if other, err := os.Stat(f); err != nil || !os.SameFile(own, other) {
			continue
		}
		pid, _ := strconv.Atoi(strings.Split(f, "/")[2])
		if pid != os.Getpid() && !slices.Contains(pids, pid) {
			pids = append(pids, pid)
		}
	}
	return pids
}
