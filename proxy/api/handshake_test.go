package api

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/proxy/sending/direct"
)

// loopbackPipe is a pipe that looks like the connection of a client.
type loopbackPipe struct{ net.Conn }

func (loopbackPipe) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

// afterHello is a client that stops its handshake when the certificate has arrived, and then does something else.
type afterHello struct {
	net.Conn
	then func(net.Conn)
}

func (c afterHello) Read([]byte) (int, error) {
	c.Conn.Read(make([]byte, 16<<10))
	c.then(c.Conn)
	return 0, io.EOF
}

func TestOnlyRefusalOfCertificateWithdrawsTarget(t *testing.T) {
	accept := func(c net.Conn) { tls.Client(c, &tls.Config{InsecureSkipVerify: true}).Handshake() }
	refuse := func(c net.Conn) {
		tls.Client(c, &tls.Config{ServerName: "127.0.0.1", RootCAs: x509.NewCertPool()}).Handshake()
	}
	stop := func(then func(net.Conn)) func(net.Conn) { return func(c net.Conn) { accept(afterHello{c, then}) } }
	leave := func(c net.Conn) { c.Close() }
	const same, other = "127.0.0.1", "127.0.0.9"
	for name, c := range map[string]struct {
		redirected string
		client     func(net.Conn)
		want       bool
	}{
		"alert":                {other, refuse, true},
		"alert of OpenSSL":     {other, stop(func(c net.Conn) { c.Write([]byte{21, 3, 3, 0, 2, 2, 48}) }), true},
		"leaves without alert": {same, stop(leave), true},
		"health check of TLS":  {other, stop(leave), false},
		"health check of TCP":  {same, leave, false},
		"timeout":              {same, stop(func(net.Conn) {}), false},
		"success":              {same, accept, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			target := direct.New(direct.Config{
				Networks: []direct.Network{{Prefix: netip.MustParsePrefix("127.0.0.0/8")}}, Auth: "keystone",
				Nodes: func() []direct.Node { return []direct.Node{{}} },
				Offer: func() direct.Offer { return direct.Offer{Auth: "keystone", HTTPS: "node:443", Issuer: "ca"} },
			})
			d := direct.Download{UserAgent: "python-glanceclient", Scheme: direct.HTTPS, ProxyIsTrusted: true}
			d.Client = netip.MustParseAddr(c.redirected)
			if _, ok := target.Choose(t.Context(), d); !ok {
				t.Fatal("the node is no target")
			}
			near, far := net.Pipe()
			defer far.Close()
			go func() { // synctest.Test waits for it
				c.client(near)
				io.Copy(io.Discard, near)
			}()
			far.SetDeadline(time.Now().Add(time.Millisecond))
			s := Server{cfg: Config{Direct: target}, ctx: t.Context()}
			s.noteFailedHandshake(tls.Server(loopbackPipe{far}, testkit.SelfSigned(t, "node").TLS()))
			if got := target.Withdrawals(); (len(got) > 0) != c.want {
				t.Errorf("%s: %v", name, got)
			}
		})
	}
}
