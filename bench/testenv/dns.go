package testenv

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
)

// DNS is a DNS server that returns the same addresses for every name. The test changes the
// addresses.
type DNS struct {
	addresses atomic.Pointer[[]net.IP]
	queries   atomic.Int64
	trouble   atomic.Pointer[func() error]
	codes     atomic.Pointer[func(name string) byte]
}

// Response codes of DNS.
const (
	ServerFailure = 2
	NoSuchName    = 3
)

// FakeDNS starts a DNS server. This process uses it until the test ends.
func FakeDNS(t testing.TB, first ...net.IP) *DNS {
	t.Helper()
	d := &DNS{}
	d.SetAddresses(first...)
	conn, err := (&net.ListenConfig{}).ListenPacket(t.Context(), "udp", "127.0.0.1:0")
	check(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		d.serve(conn)
	}()
	before := net.DefaultResolver
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		if trouble := d.trouble.Load(); trouble != nil {
			if err := (*trouble)(); err != nil {
				return nil, err
			}
		}
		// A lookup can outlast its test, so it must not read net.DefaultResolver.
		return (&net.Dialer{Resolver: before}).DialContext(ctx, "udp", conn.LocalAddr().String())
	}}
	t.Cleanup(func() {
		net.DefaultResolver = before
		conn.Close()
		<-done
	})
	return d
}

// SetAddresses changes the addresses for all names.
func (d *DNS) SetAddresses(all ...net.IP) { d.addresses.Store(&all) }

// BeforeQuery sets a function that can delay each query, or fail it.
func (d *DNS) BeforeQuery(trouble func() error) { d.trouble.Store(&trouble) }

// SetCodes sets a function that chooses the response code for each name. Only the code 0 has addresses.
func (d *DNS) SetCodes(code func(name string) byte) { d.codes.Store(&code) }

// Queries returns the number of queries so far.
func (d *DNS) Queries() int64 { return d.queries.Load() }

func (d *DNS) serve(conn net.PacketConn) {
	b := make([]byte, 1500)
	for {
		k, from, err := conn.ReadFrom(b)
		if err != nil {
			return
		}
		if k < 12 {
			continue
		}
		d.queries.Add(1)
		_, _ = conn.WriteTo(d.respond(b[:k]), from)
	}
}

// respond answers a question of type A with the addresses, and all other questions
// without addresses.
func (d *DNS) respond(question []byte) []byte {
	end, name := 12, ""
	for end < len(question) && question[end] != 0 {
		name += string(question[end+1:min(end+1+int(question[end]), len(question))]) + "."
		end += int(question[end]) + 1
	}
	end += 5 // the root label, the type and the class
	if end > len(question) {
		return nil
	}
	isA := question[end-3] == 1
	a := append([]byte{}, question[:2]...)
	a = append(a, 0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0) // a response without an error to one question
	a = append(a, question[12:end]...)
	var code byte
	if choose := d.codes.Load(); choose != nil {
		code = (*choose)(name)
	}
	a[3] |= code
	for _, ip := range *d.addresses.Load() {
		if isA && code == 0 {
			a[7]++
			a = append(a, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4) // for the name in the question, with a TTL of 0
			a = append(a, ip.To4()...)
		}
	}
	return a
}

// NonLoopbackAddress returns an address of this machine that is neither loopback nor
// link-local.
func NonLoopbackAddress(t testing.TB) net.IP {
	t.Helper()
	needServers(t, "a network interface")
	all, err := net.InterfaceAddrs()
	check(t, err)
	for _, a := range all {
		if ip, ok := a.(*net.IPNet); ok && ip.IP.To4() != nil && ip.IP.IsGlobalUnicast() {
			return ip.IP
		}
	}
	t.Skip("this machine has no address but its loopback")
	return nil
}
