package testkit

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// LoseLargePackets is a Control function for net.Dialer. The kernel then drops all packets with more than 1400 bytes on their
// way to this socket, as a network with a wrong MTU does. That needs no privileges.
func LoseLargePackets(_, _ string, raw syscall.RawConn) (err error) {
	const largest = 1400
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_LEN},
		{Code: unix.BPF_JMP | unix.BPF_JGT | unix.BPF_K, K: largest, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: largest},
		{Code: unix.BPF_RET | unix.BPF_K, K: 0},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	failed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &program)
	})
	return errors.Join(failed, err)
}
