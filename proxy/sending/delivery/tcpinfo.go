package delivery

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// TCPInfo is unix.GetsockoptTCPInfo without an allocation. A node reads thousands of sockets each second, and this garbage would
// raise its peak of memory.
func TCPInfo(fd int) (info unix.TCPInfo, err error) {
	size := uint32(unix.SizeofTCPInfo)
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_TCP, unix.TCP_INFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return info, errno
	}
	return info, nil
}
