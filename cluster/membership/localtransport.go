package membership

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"glimpse/registry/base/loopback"
)

const (
	maxPacketBytes = 64 << 10
	// portAttempts: a port that the kernel has chosen for TCP can be in use for UDP.
	portAttempts = 10
)

// localTransport carries gossip without keys between the nodes of one machine, and keeps other accounts out.
//
// Streams use TCP, whose owners the kernel knows. Each account can forge the sender of a UDP packet. So packets go
// through an abstract Unix socket, where the kernel adds the account of the sender. UDP remains for members without
// such a socket, so that a cluster can upgrade node by node.
type localTransport struct {
	*memberlist.NetTransport
	members *Members
	guard   *loopback.Guard
	address netip.AddrPort
	socket  *net.UnixConn

	packets chan *memberlist.Packet
	streams chan net.Conn
	closing chan struct{} // memberlist may read no further
	closed  chan struct{} // NetTransport delivers no further
	tasks   sync.WaitGroup
}

// packetSocket returns the Unix socket for a gossip address. Like a loopback address, its name belongs to the network
// namespace.
func packetSocket(gossip netip.AddrPort) *net.UnixAddr {
	return &net.UnixAddr{Net: "unixgram", Name: "@glimpse-gossip/" + gossip.String()}
}

// newLocalTransport opens the listeners. If mc has no port, it sets the one that the kernel has chosen.
func newLocalTransport(m *Members, mc *memberlist.Config) (*localTransport, error) {
	t := &localTransport{
		members: m, guard: m.config.Guard, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		closing: make(chan struct{}), closed: make(chan struct{}),
	}
	err := t.listen(mc)
	for i := 1; i < portAttempts && err != nil && mc.BindPort == 0; i++ {
		err = t.listen(mc)
	}
	if err != nil {
		return nil, err
	}
	if mc.BindPort == 0 {
		mc.BindPort, mc.AdvertisePort = int(t.address.Port()), int(t.address.Port())
	}
	t.tasks.Go(t.receivePackets)
	t.tasks.Go(t.filterNetwork)
	return t, nil
}

// listen opens the Unix socket first, and Shutdown closes it last. Otherwise the other nodes would accept UDP in
// between.
func (t *localTransport) listen(mc *memberlist.Config) (err error) {
	t.address = netip.AddrPortFrom(netip.MustParseAddr(mc.BindAddr).Unmap(), uint16(mc.BindPort))
	if mc.BindPort == 0 {
		ln, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(t.address))
		if err != nil {
			return err
		}
		t.address = netip.AddrPortFrom(t.address.Addr(), ln.Addr().(*net.TCPAddr).AddrPort().Port())
		_ = ln.Close() // it has only found a port
	}
	withSender := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) (err error) {
		failed := raw.Control(func(fd uintptr) {
			err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_PASSCRED, 1)
		})
		return errors.Join(failed, err)
	}}
	socket, err := withSender.ListenPacket(context.Background(), "unixgram", packetSocket(t.address).Name)
	if err != nil {
		return err
	}
	t.socket = socket.(*net.UnixConn)
	t.NetTransport, err = memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs: []string{mc.BindAddr}, BindPort: int(t.address.Port()), Logger: mc.Logger,
	})
	if err != nil {
		return errors.Join(err, t.socket.Close())
	}
	return nil
}

// receivePackets reads the Unix socket. A message has a line with the gossip address of its sender, and then the
// packet.
func (t *localTransport) receivePackets() {
	// The room for control messages has no place for file descriptors, so the kernel closes those that a stranger sends.
	message, control := make([]byte, maxPacketBytes), make([]byte, syscall.CmsgSpace(syscall.SizeofUcred))
	for {
		n, controlSize, _, _, err := t.socket.ReadMsgUnix(message, control)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			continue
		}
		line, packet, _ := bytes.Cut(message[:n], []byte("\n"))
		from, err := netip.ParseAddrPort(string(line))
		//mutate:replace TestOtherAccountsCannotGossipWithoutKeys && t.isFromOwnAccount(control[:controlSize]) => && controlSize > 0
		if err == nil && len(packet) > 0 && t.isFromOwnAccount(control[:controlSize]) {
			t.deliver(&memberlist.Packet{Buf: bytes.Clone(packet), From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()})
		}
	}
}

func (t *localTransport) isFromOwnAccount(control []byte) bool {
	messages, err := syscall.ParseSocketControlMessage(control)
	if err != nil || len(messages) == 0 {
		return false
	}
	sender, err := syscall.ParseUnixCredentials(&messages[0])
	return err == nil && t.accepts(t.guard.CheckUser(context.Background(), sender.Uid))
}

// accepts reports whether a check of the guard has passed, and logs other accounts.
func (t *localTransport) accepts(err error) bool {
	if loopback.IsOtherAccount(err) {
		t.members.gossipLog.reportRejected(reasonOtherAccount, t.address.Addr().String(), err.Error())
	}
	return err == nil
}

func (t *localTransport) deliver(p *memberlist.Packet) {
	select {
	case t.packets <- p:
	case <-t.closing:
	}
}

// filterNetwork passes on the TCP connections and the UDP packets of the accounts with access.
func (t *localTransport) filterNetwork() {
	for {
		select {
		case <-t.closed:
			return
		case p := <-t.NetTransport.PacketCh():
			//mutate:true TestOnlyMembersWithoutUnixSocketMayUseUDP
			if t.mayUseUDP(p.From.(*net.UDPAddr).AddrPort()) {
				t.deliver(p)
			}
		case conn := <-t.NetTransport.StreamCh():
			//mutate:false TestOtherAccountsCannotGossipWithoutKeys
			if !t.accepts(t.guard.CheckClient(context.Background(), conn.LocalAddr(), conn.RemoteAddr())) {
				_ = conn.Close() // nothing was written
				continue
			}
			select {
			case t.streams <- conn:
			case <-t.closing:
				_ = conn.Close()
			}
		}
	}
}

// mayUseUDP reports whether a running member has this address, and no Unix socket.
func (t *localTransport) mayUseUDP(from netip.AddrPort) bool {
	if !t.members.hasMemberAt(from.String()) || !t.accepts(t.guard.CheckServer(context.Background(), from)) {
		return false
	}
	conn, err := net.DialUnix("unixgram", nil, packetSocket(from))
	if err == nil {
		_ = conn.Close() // nothing was written
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

func (m *Members) hasMemberAt(gossip string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, member := range m.instances {
		if member.gossip == gossip {
			return true
		}
	}
	return false
}

func (t *localTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *localTransport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *localTransport) WriteTo(packet []byte, address string) (time.Time, error) {
	return t.WriteToAddress(packet, memberlist.Address{Addr: address})
}

// WriteToAddress reports no error for a packet that is lost, as UDP does.
func (t *localTransport) WriteToAddress(packet []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil || !t.accepts(t.guard.CheckServer(context.Background(), to)) {
		return time.Now(), err
	}
	// With one socket for all packets, those that wait at a frozen node would fill the buffer for all nodes.
	conn, err := net.DialUnix("unixgram", nil, packetSocket(to))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return t.NetTransport.WriteToAddress(packet, a)
	}
	if err != nil {
		return time.Now(), err
	}
	defer conn.Close()
	raw, err := conn.SyscallConn()
	if err == nil { // conn.Write would wait if the queue of the other node is full
		message := append([]byte(t.address.String()+"\n"), packet...)
		err = raw.Control(func(fd uintptr) { _, _ = syscall.Write(int(fd), message) })
	}
	return time.Now(), err
}

func (t *localTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.guard.Dial(ctx, new(net.Dialer).DialContext, address)
}

func (t *localTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// Shutdown may be called again, but not at the same time.
func (t *localTransport) Shutdown() error {
	select {
	case <-t.closing:
		return nil
	default:
		close(t.closing)
	}
	err := errors.Join(t.NetTransport.Shutdown(), t.socket.Close())
	close(t.closed)
	t.tasks.Wait()
	return err
}
