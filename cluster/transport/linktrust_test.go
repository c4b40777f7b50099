package transport_test

import (
	"context"
	"net"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cluster/transport"
)

func TestRequestsThroughLinkNeedCertificate(t *testing.T) {
	a := newAuthority(t)
	for name, client := range map[string]*ca.Identity{
		"member": a.node(label, clientID), "other CA": newAuthority(t).node(label, clientID), "no TLS": nil,
	} {
		s := listen(t, transport.ServerConfig{Local: &fakeCache{}, Identity: a.node(label, serverID)})
		link, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		t.Cleanup(func() { link.Close() })
		p := newClient(t, transport.ClientConfig{Identity: client, Dial: func(context.Context, string, string) (net.Conn, error) {
			opened, err := net.Dial("tcp", link.Addr().String())
			if err != nil {
				return nil, err
			}
			s.ServeConn(opened)
			return link.Accept()
		}})
		if err := p.Ping(t.Context(), s.at); (err == nil) != (name == "member") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
