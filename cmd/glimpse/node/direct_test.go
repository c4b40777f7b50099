package node

import (
	"strings"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/sending/direct"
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

func TestRedirectsKnowZerosOfImage(t *testing.T) {
	t.Parallel()
	n := startNode(t, discardLog(), "stores.main.cache=on")
	size := n.settings.Geometry.ChunkSize
	data := strings.Repeat("x", int(size)) + strings.Repeat("\x00", int(size))
	n.user().expect(200, "GET", n.user().upload("", data)+"/file", "")
	var image direct.Data
	testkit.WaitUntil(t, "the second chunk counts as zeros", func() bool {
		for _, o := range n.cache.Objects() {
			image = direct.Data{Key: string(o.Key), Size: o.Size}
		}
		return n.isZeroData(image, size)
	})
	if n.isZeroData(image, size-1) {
		t.Error("data counts as zeros")
	}
	if n.isZeroData(direct.Data{Key: "unknown", Size: image.Size}, size) {
		t.Error("a chunk without a known digest counts as zeros")
	}
}
