package membership

import (
	"bytes"
	"net/netip"
	"strings"
	"testing"
	"uuid"

	"pgregory.net/rapid"

	"glimpse/bench/testkit"
	"glimpse/cluster/placement"
)

var gossipIP = netip.MustParseAddr("192.0.2.7")

func generateNode(t *rapid.T) placement.Node {
	address := rapid.SampledFrom([]string{"10.0.0.1:9293", "[2001:db8::7]:9293", "n1.example:1", "[fd00::1]:65535", "192.0.2.7:80"})
	return placement.Node{
		ID:     uuid.UUID(rapid.SliceOfN(rapid.Byte(), 16, 16).Filter(func(b []byte) bool { return b[0] > 0 }).Draw(t, "id")).String(),
		Name:   rapid.StringMatching(`[a-zäöü]{0,8}`).Draw(t, "name"),
		Zone:   rapid.StringMatching(`[a-z0-9-]{0,20}`).Draw(t, "zone"),
		Weight: rapid.Int64().Draw(t, "weight"),
		Peer:   address.Draw(t, "peer"), API: rapid.OneOf(address, rapid.Just("")).Draw(t, "api"),
		Epoch: rapid.Uint32().Draw(t, "epoch"), State: placement.State(rapid.IntRange(0, 2).Draw(t, "state")),
		Role: placement.Role(rapid.IntRange(0, 1).Draw(t, "role")), Edge: rapid.Bool().Draw(t, "edge"),
	}
}

func TestMetaRoundTrip(t *testing.T) {
	testkit.Property(t, func(t *rapid.T) {
		n := generateNode(t)
		b, err := encodeMeta(n)
		if err != nil || len(b) > MaxMeta {
			t.Fatal(len(b), err)
		}
		got, err := decodeMeta(b, gossipIP)
		if err != nil || got != n {
			t.Fatalf("%+v is decoded as %+v, %v", n, got, err)
		}
		for cut := range b {
			if _, err := decodeMeta(b[:cut], gossipIP); err == nil {
				t.Fatalf("%d of %d bytes are accepted", cut, len(b))
			}
		}
		if _, err := decodeMeta(append(bytes.Clone(b), 1), gossipIP); err == nil {
			t.Fatal("an additional byte is accepted in version 1")
		}
		// A later version has more fields and more states.
		later := append(bytes.Clone(b), 1, 2, 3)
		if len(later) > MaxMeta {
			return
		}
		later[0] = 2
		later[29] |= stateBits | 0x40
		n.State = placement.Draining
		if got, err := decodeMeta(later, gossipIP); err != nil || got != n {
			t.Fatalf("later version: %+v, %v", got, err)
		}
	})
}

// The fields that this version knows are decoded. A node with an unknown state owns nothing.
func TestMetaOfLaterVersionIsDecoded(t *testing.T) {
	n := placement.Node{ID: uuid.New().String(), Name: "n", Zone: "z", Weight: 7, Peer: "10.0.0.1:9293", Epoch: 3, State: placement.Ready}
	b, err := encodeMeta(n)
	testkit.Must(t, err)
	b[0] = metaVersion + 1
	if got, err := decodeMeta(append(b, 1, 2, 3), gossipIP); err != nil || got != n {
		t.Errorf("%+v, %v", got, err)
	}
	b[29] |= stateBits | 0x40
	n.State = placement.Draining
	if got, err := decodeMeta(b, gossipIP); err != nil || got != n {
		t.Errorf("unknown state: %+v, %v", got, err)
	}
}

func TestMetaSizeLimits(t *testing.T) {
	n := placement.Node{ID: uuid.New().String(), Zone: "z", Peer: ":9293", API: "[2001:db8::7]:9292", Name: strings.Repeat("ä", 80)}
	b, err := encodeMeta(n)
	testkit.Must(t, err)
	got, err := decodeMeta(b, gossipIP)
	if err != nil || got.Peer != "192.0.2.7:9293" || got.Name == "" || !strings.HasPrefix(n.Name, got.Name) {
		t.Errorf("%+v, %v", got, err)
	}
	for what, change := range map[string]func(*placement.Node){
		"no UUID":   func(n *placement.Node) { n.ID = "n1" },
		"long zone": func(n *placement.Node) { n.Zone = strings.Repeat("z", 100) },
		"no port":   func(n *placement.Node) { n.Peer = "10.0.0.1" },
		"port name": func(n *placement.Node) { n.Peer = "10.0.0.1:http" },
		"long host": func(n *placement.Node) { n.Peer = strings.Repeat("h", 300) + ":1" },
	} {
		m := n
		change(&m)
		if _, err := encodeMeta(m); err == nil {
			t.Errorf("%s: no error", what)
		}
	}
}

func FuzzMeta(f *testing.F) {
	b, _ := encodeMeta(placement.Node{ID: uuid.New().String(), Zone: "z", Peer: ":9293", API: "host:1", Name: "n"})
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := decodeMeta(b, gossipIP)
		if err != nil || len(b) == 0 || b[0] != metaVersion {
			return
		}
		again, err := encodeMeta(n)
		if err != nil {
			return // the complete address may be too long, unlike a port without a host
		}
		if m, err := decodeMeta(again, gossipIP); err != nil || m.ID != n.ID || m.Peer != n.Peer {
			t.Errorf("%+v, then %+v, %v", n, m, err)
		}
	})
}
