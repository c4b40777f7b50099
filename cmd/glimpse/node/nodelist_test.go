package node

import (
	"fmt"
	"strings"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
)

// The sent bytes show which nodes serve the hypervisors.
func TestRepeatedBlocksCountAsSent(t *testing.T) {
	t.Parallel()
	n := startNode(t, discardLog(), "stores.main.cache=on")
	image := n.user().upload("", strings.Repeat("x", imageapi.BlockSize))
	for range 50 {
		n.user().expect(200, "GET", strings.Replace(image, "/v2/", "/glimpse/v1/", 1)+"/blocks?list=0", "")
	}
	sent := statusSource{node: n.Node}.traffic().Clients / imageapi.BlockSize
	if sent < 50 || sent > 51 { // the check of the format reads the block too
		t.Errorf("%d of 50 blocks count as sent", sent)
	}
}

func TestClientBehindBalancerFindsTLSListenerOfItsZone(t *testing.T) {
	t.Parallel()
	c := newClinic(t)
	const toZoneB = "api.direct_downloads=[{network: 127.0.0.0/8, zone: b}]"
	a := c.start("a", directMember(toZoneB, "node.zone=a")...)
	// Its plain port is closed, so the client needs the other address.
	sets := directMember(toZoneB, "node.zone=b", "cluster.advertise.api="+testenv.FreeAddress(t))
	b := c.start("b", append(sets, withCertificate(t, "127.0.0.1", year)...)...)
	endpoint, ca := c.balance(forwardedAs("http"), a), b.config.Listen.TLS.Cert
	nearest := func(endpoint string) string {
		file := writeTestFile(t, t.TempDir(), "nova.conf", "[glance]\nendpoint_override = "+endpoint+"\ncafile = "+ca)
		all, err := imageapi.OpenEachAsNova(t.Context(), file)
		testkit.Must(t, err)
		defer all[0].Close()
		nodes, err := all[0].SearchNodes(t.Context(), "")
		testkit.Must(t, err)
		return nodes[0].URL
	}
	testkit.Eventually(t, func() (bool, string) {
		got := nearest(endpoint)
		return got == "https://"+b.config.Listen.TLS.Address, got
	})
	if got := nearest(a.user().url); got != a.user().url {
		t.Errorf("the endpoint is a node, but the client leaves its zone for %s", got)
	}
	testkit.Eventually(t, func() (bool, string) {
		tested := fmt.Sprint(c.asNova(endpoint, "cafile = "+ca).Tested)
		return strings.Contains(tested, "the nearest nodes"), tested
	})
	testkit.Eventually(t, func() (bool, string) {
		notes := fmt.Sprint(c.asNova(endpoint).Notes)
		return strings.Contains(notes, `no node of the zone "b" can be used directly`), notes
	})
}
