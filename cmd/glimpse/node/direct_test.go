package node

import (
	"testing"

	"glimpse/cmd/glimpse/config"
)

func TestClientsGetAddressesOfListeners(t *testing.T) {
	for _, c := range []struct{ api, tls, advertised, wantPlain, wantTLS string }{
		{"0.0.0.0:80", "", "", "10.0.0.1:80", ""},
		{"[::]:80", ":443", "", "10.0.0.1:80", "10.0.0.1:443"},
		{"10.0.0.2:80", "[2001:db8::2]:443", "", "10.0.0.2:80", "[2001:db8::2]:443"},
		{"0.0.0.0:80", "0.0.0.0:443", "n1.example.org:8080", "n1.example.org:8080", "n1.example.org:443"},
		{"127.0.0.1:80", "0.0.0.0:443", "n1.example.org:443", "127.0.0.1:80", "n1.example.org:443"},
		{"0.0.0.0:80", "127.0.0.1:443", "n1.example.org:80", "n1.example.org:80", "127.0.0.1:443"},
	} {
		var conf config.Config
		conf.Listen.API, conf.Listen.TLS.Address, conf.Cluster.Advertise.API = c.api, c.tls, c.advertised
		if plain, tls := directAddresses(conf, "10.0.0.1"); plain != c.wantPlain || tls != c.wantTLS {
			t.Errorf("%+v gives %q and %q", c, plain, tls)
		}
	}
}
