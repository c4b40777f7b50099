package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/proxy/sending/direct"
)

func TestCertificateIsNamedOnlyIfRedirectedClientsNeedIt(t *testing.T) {
	const address, missing, unusable = "127.0.0.1:443", "no such listener", "can't use the certificate"
	for _, c := range []struct{ scheme, zone, listener, clientCA, offered, want string }{
		{"https", "", "", "", "", missing},
		{"https", "own", "", "", "", missing},
		{"https", "other", "", "", "", ""},
		{"https", "", address, "", address, ""},
		{"https", "", address, "ca.pem", "", unusable},
		{"", "", address, "", "", unusable},
		{"", "", address, "ca.pem", "", ""}, // the listener is for the load balancer
		{"", "", "", "", "", ""},
		{"http", "", address, "", "", ""},
	} {
		var n Node
		var r Report
		n.Config.Node.Zone, n.Config.API.Rules.Networks = "own", []direct.Network{{Scheme: c.scheme, Zone: c.zone}}
		n.Config.Listen.TLS.Address, n.Config.Listen.TLS.ClientCA = c.listener, c.clientCA
		n.checkOffer(t.Context(), direct.Offer{HTTPS: c.offered}, &r)
		expectOnly(t, fmt.Sprint(c), r, c.want)
	}
}

var nodeOne = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("X-Glimpse-Node", "n1")
	fmt.Fprint(w, "{}")
})

func TestAdvertisedAddressMustLeadToTheNode(t *testing.T) {
	server := httptest.NewServer(nodeOne)
	defer server.Close()
	for id, want := range map[string]string{"n1": "", "n2": "another server"} {
		var r Report
		n, address := Node{ID: id}, server.Listener.Addr().String()
		n.Config.API.Rules.Networks, n.Config.Cluster.Advertise.API = []direct.Network{{}}, address
		n.checkOffer(t.Context(), direct.Offer{HTTP: address}, &r)
		expectOnly(t, id, r, want)
	}
}

func TestHypervisorPassesOnlyUsableTargets(t *testing.T) {
	cert := testkit.SelfSigned(t, "node")
	url := cert.Serve(nodeOne)
	all, err := imageapi.OpenEachAsNova(t.Context(), testkit.TempFile(t, []byte("[glance]\nendpoint_override = "+url+"\ncafile = "+cert.File())))
	testkit.Must(t, err)
	defer all[0].Close()
	aborts := cert.Serve(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	for want, target := range map[string]direct.PreviewTarget{
		"":                     {ID: "n1", Endpoint: url},
		"retry-direct":         {ID: "n1", Endpoint: url, Paused: true},
		"Nova would refuse":    {ID: "n1", Endpoint: testkit.SelfSigned(t, "node").Serve(nodeOne)},
		"does not reach":       {ID: "n1", Endpoint: aborts},
		"unusable_certificate": {ID: "n1", Obstacle: &direct.Obstacle{Reason: "unusable_certificate"}},
	} {
		r := (&hypervisor{Session: all[0]}).tryTarget(t.Context(), target)
		if expectOnly(t, "target", r, want); (len(r.Tested) > 0) != (want == "") {
			t.Errorf("%q: passed %v", want, r.Tested)
		}
	}
}
