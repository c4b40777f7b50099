package doctor

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"syscall"
	"time"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/proxy/sending/direct"
)

// checkDirect finds the mistakes of direct downloads that show without a hypervisor.
func (n Node) checkDirect() Check {
	return Check{
		Name: "the address for clients", Kind: diagnosis.DirectDownloadsFail, Subject: "cluster.advertise.api", Remedy: advertiseRemedy,
		Run: func(ctx context.Context, r *Report) error {
			networks := n.Config.API.Rules.Networks
			for _, network := range networks {
				inZone := func(target direct.Node) bool { return target.Zone == network.Zone }
				if network.Zone != "" && !slices.ContainsFunc(n.Targets, inZone) {
					r.Find(diagnosis.DirectDownloadsFail, network.Prefix.String(),
						"api.direct_downloads sends "+network.Prefix.String()+" to the zone "+network.Zone+", in which no node runs",
						"compare the entry with node.zone, or start the nodes of this zone")
				}
			}
			if len(networks) > 0 {
				r.Skip("the way from the hypervisors to the nodes: run glimpse doctor on a hypervisor")
			}
			if offer := n.Offer(); offer.Auth != "" {
				n.checkOffer(ctx, offer, r)
			}
			return nil
		},
	}
}

const advertiseRemedy = "write the node's own address into cluster.advertise.api"

func (n Node) checkOffer(ctx context.Context, offer direct.Offer, r *Report) {
	c := n.Config
	var schemes []string // of the clients that this node can get
	for _, network := range c.API.Rules.Networks {
		if network.Zone == "" || network.Zone == c.Node.Zone {
			schemes = append(schemes, network.Scheme)
		}
	}
	needsTLS := slices.Contains(schemes, direct.HTTPS)
	switch {
	case needsTLS && c.Listen.TLS.Address == "":
		r.Find(diagnosis.DirectDownloadsFail, "listen.tls", "the clients in api.direct_downloads use TLS, and the node has no such listener",
			"set listen.tls")
	//mutate:false TestCertificateIsNamedOnlyIfRedirectedClientsNeedIt
	case c.Listen.TLS.Address != "" && offer.HTTPS == "" && (needsTLS || slices.Contains(schemes, "") && c.Listen.TLS.ClientCA == ""):
		r.Find(diagnosis.DirectDownloadsFail, "listen.tls", "redirected clients can't use the certificate of listen.tls at "+n.TLSAddress,
			"use no client_ca, and a server certificate that is valid now and for this address, or write its name into cluster.advertise.api")
	}
	if c.Cluster.Advertise.API == "" || len(schemes) == 0 {
		return
	}
	// Only an answer proves a mistake: some networks don't lead a machine back to its own public address.
	id, err := identifyServer(ctx, offer.HTTP)
	if dns, ok := errors.AsType[*net.DNSError](err); ok && dns.IsNotFound {
		r.Note("the node can't resolve the name in cluster.advertise.api")
	}
	switch {
	//mutate:false TestAdvertisedAddressMustLeadToTheNode
	case err == nil && id != n.ID:
		r.Find(diagnosis.DirectDownloadsFail, "cluster.advertise.api", "another server than the node answers at "+offer.HTTP, advertiseRemedy)
	case errors.Is(err, syscall.ECONNREFUSED) && offer.HTTPS == "":
		r.Find(diagnosis.DirectDownloadsFail, "cluster.advertise.api", "clients are redirected to "+offer.HTTP+", where nothing listens",
			advertiseRemedy+", and listen on that address")
	}
}

// identifyServer returns the id of the node at an address of plain HTTP, or "" for another server.
func identifyServer(ctx context.Context, address string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/healthcheck", nil)
	if err != nil {
		return "", err
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(q)
	if err != nil {
		return "", err
	}
	return resp.Header.Get("X-Glimpse-Node"), resp.Body.Close()
}
