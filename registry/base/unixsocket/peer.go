package unixsocket

import (
	"math"
	"net"
	"syscall"
)

// Peer returns the process and the user at the other end of a connection. After an error, the ids are those of nobody.
func Peer(conn net.Conn) syscall.Ucred {
	peer := syscall.Ucred{Uid: math.MaxUint32, Gid: math.MaxUint32}
	c, ok := conn.(*net.UnixConn)
	if !ok {
		return peer
	}
	if raw, err := c.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			if found, err := syscall.GetsockoptUcred(int(fd), syscall.SOL_SOCKET, syscall.SO_PEERCRED); err == nil {
				peer = *found
			}
		})
	}
	return peer
}
