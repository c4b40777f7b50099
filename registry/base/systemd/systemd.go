// Package systemd tells systemd the state of this process, with the protocol of sd_notify(3).
package systemd

import (
	"os"

	"golang.org/x/sys/unix"
)

// IsService reports whether systemd has started this process and waits for its messages.
func IsService() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// Notify sends a state change and descriptors to systemd. Without systemd, Notify does nothing.
func Notify(state string, files ...*os.File) error {
	if !IsService() {
		return nil
	}
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	var rights []byte
	if len(files) > 0 {
		fds := make([]int, len(files))
		for i, f := range files {
			fds[i] = int(f.Fd())
		}
		rights = unix.UnixRights(fds...)
	}
	return unix.Sendmsg(socket, []byte(state), rights, &unix.SockaddrUnix{Name: os.Getenv("NOTIFY_SOCKET")}, 0)
}
