package loopback

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// socket is a TCP socket of this network namespace. The inode is 0 if there is none, or if no process has it open.
type socket struct{ uid, inode uint32 }

// These types are inet_diag_sockid, inet_diag_req_v2 and inet_diag_msg of sock_diag(7).
type (
	diagID struct {
		LocalPort, RemotePort [2]byte
		Local, Remote         [16]byte
		Interface             uint32
		Cookie                [2]uint32
	}
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              diagID
	}
	diagAnswer struct {
		Family, State, _, _ uint8
		ID                  diagID
		_                   [3]uint32
		UID, Inode          uint32
	}
)

const (
	stateListen       = 10
	loopbackInterface = 1 // in each network namespace
	noCookie          = ^uint32(0)
)

// hasSockDiag asks for an empty list. The answer about one socket is the same for a missing socket and a missing
// module.
func hasSockDiag() bool {
	_, err := askSockDiag(diagRequest{Header: unix.NlMsghdr{Flags: unix.NLM_F_DUMP}, Family: unix.AF_INET})
	return err == nil
}

// findBySockDiag returns the socket with these addresses. Without a remote address, it returns the listener.
func findBySockDiag(local, remote netip.AddrPort) (socket, error) {
	q := diagRequest{Family: unix.AF_INET6}
	q.ID = diagID{Interface: loopbackInterface, Cookie: [2]uint32{noCookie, noCookie}}
	if local.Addr().Is4() { // also finds IPv6 sockets with mapped addresses
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.LocalPort[:], local.Port())
	binary.BigEndian.PutUint16(q.ID.RemotePort[:], remote.Port())
	copy(q.ID.Local[:], local.Addr().AsSlice())
	copy(q.ID.Remote[:], remote.Addr().AsSlice())
	data, err := askSockDiag(q)
	if errors.Is(err, unix.ENOENT) {
		return socket{}, nil
	}
	var a diagAnswer
	if err == nil {
		_, err = binary.Decode(data, binary.NativeEndian, &a)
	}
	// If the connection has ended, the kernel answers with a listener on its port, which can belong to another account.
	//mutate:replace TestListenerOnPortOfEndedConnectionIsNotItsOwner || (a.State == stateListen) == remote.IsValid() =>
	if err != nil || (a.State == stateListen) == remote.IsValid() {
		return socket{}, err
	}
	return socket{a.UID, a.Inode}, nil
}

// askSockDiag returns the first answer. It never waits: the kernel answers before the request returns.
func askSockDiag(q diagRequest) ([]byte, error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	q.Header.Len, q.Header.Type, q.Protocol = uint32(binary.Size(q)), unix.SOCK_DIAG_BY_FAMILY, unix.IPPROTO_TCP
	q.Header.Flags |= unix.NLM_F_REQUEST
	request, _ := binary.Append(nil, binary.NativeEndian, q) // fails only for types without a fixed size
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return nil, os.NewSyscallError("sendto", err)
	}
	buffer := make([]byte, 1024)
	n, err := unix.Read(fd, buffer)
	if err != nil {
		return nil, os.NewSyscallError("read", err)
	}
	all, err := syscall.ParseNetlinkMessage(buffer[:n])
	if err != nil || len(all) == 0 || len(all[0].Data) < 4 {
		return nil, errors.New("sock_diag: invalid answer")
	}
	m := all[0]
	if code := int32(binary.NativeEndian.Uint32(m.Data)); m.Header.Type != unix.SOCK_DIAG_BY_FAMILY && code != 0 {
		return nil, os.NewSyscallError("sock_diag", unix.Errno(-code))
	}
	return m.Data, nil
}

// findInProc is findBySockDiag for a kernel or a sandbox without sock_diag. It is slower, because it reads all sockets.
func findInProc(local, remote netip.AddrPort) (socket, error) {
	var exact, onAllAddresses socket
	visit := func(from, to netip.AddrPort, listens bool, s socket) {
		switch {
		case listens == remote.IsValid() || from.Port() != local.Port():
		case from == local && (listens || to == remote):
			exact = cmp.Or(exact, s)
		case listens && from.Addr().IsUnspecified() && (from.Addr().Is6() || local.Addr().Is4()):
			onAllAddresses = cmp.Or(onAllAddresses, s)
		}
	}
	if err := readSocketTable("/proc/net/tcp", visit); err != nil {
		return socket{}, err
	}
	if err := readSocketTable("/proc/net/tcp6", visit); err != nil && !errors.Is(err, fs.ErrNotExist) { // IPv6 can be off
		return socket{}, err
	}
	return cmp.Or(exact, onAllAddresses), nil
}

func readSocketTable(file string, visit func(local, remote netip.AddrPort, listens bool, s socket)) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Scan() // the heading
	for lines.Scan() {
		var local, remote, other string
		var state int
		var s socket
		if _, err := fmt.Sscanf(lines.Text(), "%s %s %s %x %s %s %s %d %s %d",
			&other, &local, &remote, &state, &other, &other, &other, &s.uid, &other, &s.inode); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		visit(parseProcAddress(local), parseProcAddress(remote), state == stateListen, s)
	}
	return lines.Err()
}

// parseProcAddress reads a text such as 0100007F:244E. Each 8 digits are a number in the byte order of the machine.
// An invalid text gives an address that matches no socket.
func parseProcAddress(text string) netip.AddrPort {
	host, portText, _ := strings.Cut(text, ":")
	b, _ := hex.DecodeString(host)
	for i := 0; i+4 <= len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}
	ip, _ := netip.AddrFromSlice(b)
	port, _ := strconv.ParseUint(portText, 16, 16)
	return netip.AddrPortFrom(ip.Unmap(), uint16(port))
}
