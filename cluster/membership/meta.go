package membership

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"unicode/utf8"
	"uuid"

	"glimpse/cluster/placement"
)

// MaxMeta is the largest size in bytes of a node's description. It must be small, because a
// gossip packet carries several of them.
const MaxMeta = 128

// metaVersion is the version of the format that this node writes. Later versions may add
// fields at the end, and must not change the meaning of earlier fields:
//
//	version 1 byte, id 16, epoch 4, weight 8,
//	bits 1: state (0 and 1), role (2), edge (3),
//	peer address, api address, zone, name
//
// A string is its length and its bytes. An address is its kind, its host and a port of 2
// bytes. The kind portOnly has no host: the host is that of the gossip address.
const metaVersion = 1

// Kinds of addresses.
const (
	noAddress = 0
	portOnly  = 1
	ipv4      = 4
	ipv6      = 6
	hostName  = 7
)

const (
	stateBits = 0b0011
	roleBit   = 0b0100
	edgeBit   = 0b1000
)

var errInvalidMeta = errors.New("not the description of a node")

// encodeMeta encodes the description of a node. It shortens the name if there is no room.
func encodeMeta(n placement.Node) ([]byte, error) {
	id, err := uuid.Parse(n.ID)
	if err != nil || id.String() != n.ID {
		return nil, fmt.Errorf("node id %q is not a UUID", n.ID)
	}
	b := append(make([]byte, 0, MaxMeta), metaVersion)
	b = append(b, id[:]...)
	b = binary.BigEndian.AppendUint32(b, n.Epoch)
	b = binary.BigEndian.AppendUint64(b, uint64(n.Weight))
	bits := byte(n.State) & stateBits
	if n.Role == placement.Client {
		bits |= roleBit
	}
	if n.Edge {
		bits |= edgeBit
	}
	b = append(b, bits)
	for _, a := range []string{n.Peer, n.API} {
		if b, err = appendAddress(b, a); err != nil {
			return nil, err
		}
	}
	if len(b)+1+len(n.Zone)+1 > MaxMeta {
		return nil, fmt.Errorf("the zone %q and the addresses %s and %s are %d bytes too long in total", n.Zone, n.Peer, n.API, len(b)+2+len(n.Zone)-MaxMeta)
	}
	b = appendString(b, n.Zone)
	name := n.Name[:min(len(n.Name), MaxMeta-len(b)-1)]
	for len(name) < len(n.Name) && name != "" && !utf8.ValidString(name) {
		name = name[:len(name)-1]
	}
	return appendString(b, name), nil
}

func appendString(b []byte, s string) []byte { return append(append(b, byte(len(s))), s...) }

func appendAddress(b []byte, address string) ([]byte, error) {
	if address == "" {
		return append(b, noAddress), nil
	}
	host, port, err := splitAddress(address)
	if err != nil {
		return nil, err
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "":
		b = append(b, portOnly)
	case err == nil && ip.Unmap().Is4():
		b = append(append(b, ipv4), ip.Unmap().AsSlice()...)
	case err == nil && ip.Zone() == "":
		b = append(append(b, ipv6), ip.AsSlice()...)
	case len(host) > MaxMeta:
		return nil, fmt.Errorf("the host name in %q is too long", address)
	default:
		b = appendString(append(b, hostName), host)
	}
	return binary.BigEndian.AppendUint16(b, port), nil
}

// decodeMeta decodes the description of a node that gossips at the given address. It ignores
// the additional fields of later versions. A node with an unknown state counts as draining,
// so it owns nothing.
func decodeMeta(b []byte, gossip netip.Addr) (placement.Node, error) {
	r := metaReader{rest: b}
	version := r.byte()
	var id uuid.UUID
	copy(id[:], r.bytes(16))
	n := placement.Node{ID: id.String()}
	n.Epoch = uint32(r.number(4))
	n.Weight = int64(r.number(8))
	bits := r.byte()
	n.State, n.Edge = placement.State(bits&stateBits), bits&edgeBit != 0
	if bits&roleBit != 0 {
		n.Role = placement.Client
	}
	n.Peer = r.address(gossip)
	n.API = r.address(gossip)
	n.Zone = r.string()
	n.Name = r.string()
	known := n.State <= placement.Draining && bits&^(stateBits|roleBit|edgeBit) == 0 && len(r.rest) == 0
	switch {
	case r.failed || version == 0 || len(b) > MaxMeta || id == uuid.Nil() || n.Peer == "" || !isPrintable(n.Zone) || !isPrintable(n.Name):
		return placement.Node{}, errInvalidMeta
	//mutate:replace TestMetaOfLaterVersionIsDecoded version == metaVersion && =>
	case version == metaVersion && !known:
		return placement.Node{}, errInvalidMeta
	case n.State > placement.Draining:
		n.State = placement.Draining
	}
	return n, nil
}

// isPrintable reports whether s is safe to show in logs and terminals.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && strings.IndexFunc(s, func(c rune) bool { return c < ' ' || c == 0x7f }) < 0
}

// metaReader reads fields in order. If data is missing, it returns zero values and sets
// failed.
type metaReader struct {
	rest   []byte
	failed bool
}

func (r *metaReader) bytes(n int) []byte {
	if r.failed || len(r.rest) < n {
		r.failed = true
		return make([]byte, n)
	}
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

func (r *metaReader) byte() byte     { return r.bytes(1)[0] }
func (r *metaReader) string() string { return string(r.bytes(int(r.byte()))) }

func (r *metaReader) number(n int) (v uint64) {
	for _, b := range r.bytes(n) {
		v = v<<8 | uint64(b)
	}
	return v
}

func (r *metaReader) address(gossip netip.Addr) string {
	var host string
	switch r.byte() {
	case noAddress:
		return ""
	case portOnly:
		host = gossip.String()
	case ipv4:
		host = netip.AddrFrom4([4]byte(r.bytes(4))).String()
	case ipv6:
		host = netip.AddrFrom16([16]byte(r.bytes(16))).String()
	case hostName:
		if host = r.string(); host == "" || !isPrintable(host) {
			r.failed = true
		}
	default:
		r.failed = true
	}
	return net.JoinHostPort(host, strconv.Itoa(int(r.number(2))))
}
