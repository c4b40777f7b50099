// Package listen opens the TCP listeners of a node, and holds their certificates. A listener survives errors of accept, and
// a certificate can change while the node runs. The package also judges whether redirected clients can trust a certificate.
package listen

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	acceptRetryDelay = 100 * time.Millisecond
	// WarningPeriod is the shortest time between two warnings about connections that the node can't accept.
	WarningPeriod = time.Minute
)

// retryingListener continues after errors, which would end fasthttp and the node. One goroutine may call Accept at a time.
type retryingListener struct {
	net.Listener
	log         *slog.Logger
	lastWarning time.Time
}

// Retrying returns a listener whose Accept fails only after Close.
func Retrying(ln net.Listener, log *slog.Logger) net.Listener {
	return &retryingListener{Listener: ln, log: log}
}

func (l *retryingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		//mutate:true cmd/glimpse/node.TestNodeContinuesAfterAcceptErrors
		if err == nil || errors.Is(err, net.ErrClosed) {
			return conn, err
		}
		if time.Since(l.lastWarning) > WarningPeriod {
			l.lastWarning = time.Now()
			l.log.Warn("can't accept connections: the node tries again. If it has too many open files, raise their limit (LimitNOFILE in systemd)", "error", err)
		}
		time.Sleep(acceptRetryDelay)
	}
}

// unpacedAlgorithm is a TCP congestion control without pacing that every kernel has and every user may select.
const unpacedAlgorithm = "reno"

// TCP opens a TCP listener whose connections within the machine are not paced.
//
// BBR, the default of many hosts, measures such a connection like a network and sends at the measured rate.
// That takes several times the CPU time and the duration (see the warm downloads in bench). The kernel never
// stops pacing a connection that has begun with BBR. So all connections begin with the algorithm of the
// listener, and those from other machines get the default before the first response.
func TCP(ctx context.Context, addr string) (net.Listener, error) {
	ln, err := new(net.ListenConfig).Listen(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	tcp := ln.(*net.TCPListener)
	if standard := congestionControl(tcp); strings.HasPrefix(standard, "bbr") && setCongestionControl(tcp, unpacedAlgorithm) == nil {
		return &unpacedListener{tcp, standard}, nil
	}
	return ln, nil
}

// unpacedListener has connections that begin without pacing.
type unpacedListener struct {
	*net.TCPListener
	standard string // the algorithm for connections from other machines
}

func (l *unpacedListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	if err != nil {
		return nil, err
	}
	//mutate:false TestOnlyConnectionsWithinMachineBeginWithoutPacing
	if !isWithinMachine(conn.LocalAddr(), conn.RemoteAddr()) {
		_ = setCongestionControl(conn, l.standard) // the connection works without it, too
	}
	return conn, nil
}

func isWithinMachine(local, remote net.Addr) bool {
	l, r := local.(*net.TCPAddr), remote.(*net.TCPAddr)
	return r.IP.IsLoopback() || r.IP.Equal(l.IP)
}

// congestionControl returns the algorithm of a socket, or "" if it is unknown.
func congestionControl(s syscall.Conn) (name string) {
	if raw, err := s.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			name, _ = unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
		})
	}
	return strings.TrimRight(name, "\x00")
}

func setCongestionControl(s syscall.Conn, name string) error {
	raw, err := s.SyscallConn()
	if err != nil {
		return err
	}
	failed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, name)
	})
	return errors.Join(failed, err)
}
