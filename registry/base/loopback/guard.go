// Package loopback keeps the other accounts of the machine away from listeners on loopback addresses.
//
// The kernel knows which account has created a socket. A Guard asks for the socket at the other end of a TCP
// connection, and accepts root, the user of this process, and the members of its group.
//
// Guarantees:
//   - A socket without a known owner is refused. The kernel reports root for a socket that its process has closed, so
//     such a socket has no owner.
//   - A user namespace shows all outside accounts under one id, which is refused unless only a container runtime can
//     have it.
//
// Limits:
//   - The kernel names no groups. So the system's list of groups decides, and not the groups of the calling process.
//   - A tunnel or a proxy lends its own account to all its clients.
//   - UDP has no such check, because each account can send packets with the loopback address and the port of another
//     one.
package loopback

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"os/user"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"
)

// Served is a part of the text of each Refusal. Clients recognize a refusal by it.
const Served = "serves only root, its own user and the members of its group"

// Refusal is the error for an account without access. Its text says how to get access.
type Refusal struct {
	Account string // "": no account of this machine has the socket open
	remedy  string
}

func (r *Refusal) Error() string {
	if r.Account == "" {
		return "this node " + Served + ", and the connection belongs to no account of its machine. Connect from that machine"
	}
	return "this node " + Served + ", and not " + r.Account + ". " + r.remedy
}

// IsOtherAccount reports whether err refuses a known account. Other refusals are usual: a node has stopped, or a
// client has left.
func IsOtherAccount(err error) bool {
	r, ok := errors.AsType[*Refusal](err)
	return ok && r.Account != ""
}

// Guard decides which accounts of the machine may use a node.
type Guard struct {
	uid, gid  uint32
	outsiders outsiders
	groups    *groups
	find      func(local, remote netip.AddrPort) (socket, error)
}

// NewGuard returns the guard for the user and the group of this process.
func NewGuard() *Guard {
	g := &Guard{outsiders: findOutsiders(), groups: newGroups(), find: findInProc}
	g.uid, g.gid = ownIDs()
	if hasSockDiag() {
		g.find = findBySockDiag
	}
	return g
}

// ownIDs returns the owner of new sockets. If root starts a node for another user, that is not the effective user.
func ownIDs() (uid, gid uint32) {
	st := unix.Stat_t{Uid: uint32(os.Geteuid()), Gid: uint32(os.Getegid())} // remains after an error
	if fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0); err == nil {
		_ = unix.Fstat(fd, &st)
		_ = unix.Close(fd)
	}
	return st.Uid, st.Gid
}

// CheckUser returns a Refusal for an account without access. Other errors mean that the answer is unknown.
func (g *Guard) CheckUser(ctx context.Context, uid uint32) error {
	//mutate:false TestUserNamespaces
	if o := g.outsiders; o.exist && uid == o.uid {
		if o.areRuntime {
			return nil
		}
		return &Refusal{"nobody or an account outside of the node's container", "Run the command as root in the container"}
	}
	if uid == 0 || uid == g.uid {
		return nil
	}
	isMember, err := g.groups.contains(ctx, g.gid, uid)
	//mutate:true TestGuardAcceptsRootItsUserAndItsGroup
	if isMember || err != nil {
		return err
	}
	name, group := strconv.Itoa(int(uid)), strconv.Itoa(int(g.gid))
	if u, err := user.LookupId(name); err == nil {
		name = u.Username
	}
	if found, err := user.LookupGroupId(group); err == nil {
		group = found.Name
	}
	r := &Refusal{"the user " + name, "Use sudo"}
	if g.gid != 0 { // the group root gives many other rights
		r.remedy += ", or add the user to the group " + group
	}
	return r
}

// CheckClient is CheckUser for the client of an accepted connection with these addresses.
func (g *Guard) CheckClient(ctx context.Context, local, remote net.Addr) error {
	return g.checkSocket(ctx, addrPort(remote), addrPort(local))
}

// CheckServer is CheckUser for the TCP listener that gets the connections to an address.
func (g *Guard) CheckServer(ctx context.Context, address netip.AddrPort) error {
	return g.checkSocket(ctx, unmap(address), netip.AddrPort{})
}

func (g *Guard) checkSocket(ctx context.Context, local, remote netip.AddrPort) error {
	if !local.Addr().IsLoopback() && !remote.Addr().IsLoopback() {
		return &Refusal{}
	}
	s, err := g.find(local, remote)
	if err != nil {
		return fmt.Errorf("the kernel does not name the account of the connection: %w", err)
	}
	//mutate:false TestSocketThatIsClosedHasNoOwner
	if s.inode == 0 {
		return &Refusal{}
	}
	return g.CheckUser(ctx, s.uid)
}

// Dial opens a TCP connection with dial, and refuses a server on loopback that another account runs. Each account can
// take the port of a node that has stopped.
func (g *Guard) Dial(
	ctx context.Context, dial func(context.Context, string, string) (net.Conn, error), address string,
) (net.Conn, error) {
	conn, err := dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if server := addrPort(conn.RemoteAddr()); server.Addr().IsLoopback() {
		err = g.CheckServer(ctx, server)
	}
	//mutate:false TestGuardRefusesServerOfOtherAccount
	if err != nil {
		_ = conn.Close() // nothing was written
		return nil, fmt.Errorf("the listener at %s: %w", address, err)
	}
	return conn, nil
}

// Protect returns a listener that closes the connections of other accounts before it reads from them.
func (g *Guard) Protect(ln net.Listener, log *slog.Logger) net.Listener {
	return &listener{Listener: ln, guard: g, log: log, warn: rate.Sometimes{Interval: time.Minute}}
}

type listener struct {
	net.Listener
	guard *Guard
	log   *slog.Logger
	warn  rate.Sometimes
}

func (l *listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		err = l.guard.CheckClient(context.Background(), conn.LocalAddr(), conn.RemoteAddr())
		if err == nil {
			return conn, nil
		}
		_ = conn.Close() // nothing was written
		if _, isRefusal := errors.AsType[*Refusal](err); !isRefusal || IsOtherAccount(err) {
			l.warn.Do(func() { l.log.Warn("refused a connection", "listener", l.Addr().String(), "reason", err) })
		}
	}
}

// addrPort returns an invalid address unless a is a TCP address.
func addrPort(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr)
	return unmap(tcp.AddrPort())
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
