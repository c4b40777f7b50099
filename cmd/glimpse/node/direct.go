package node

import (
	"cmp"
	"context"
	"net"
	"time"

	"glimpse/cluster/placement"
	"glimpse/cmd/glimpse/config"
	"glimpse/proxy/direct"

	"github.com/prometheus/client_golang/prometheus"
)

// openDirect creates the service for direct downloads. A node without api.direct_downloads needs it too, as a target.
func (n *Node) openDirect() *direct.Service {
	c := n.config
	if len(c.API.Rules.Networks) > 0 && (directAuth(c) == "" || len(c.Log.TrustedProxies) == 0) {
		n.log.Warn("api.direct_downloads has no effect: it needs the load balancers in log.trusted_proxies, and another auth.mode than trusted-headers")
	}
	n.direct = direct.New(direct.Config{
		Rules: c.API.Rules, Self: n.id, Zone: c.Node.Zone, Auth: directAuth(c), Nodes: n.directTargets, Offer: n.offerDownloads,
		Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
			other, err := n.cluster.node(id)
			if err != nil {
				return nil, err
			}
			return n.cluster.peers.AskDirect(ctx, other, question)
		},
	})
	count := func(name, help string, labels prometheus.Labels, value func() int64) {
		opts := prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels}
		n.metrics.reg.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(value()) }))
	}
	count("glimpse_direct_bytes_total", "Bytes of downloads that were redirected to this node.", nil, func() int64 { return n.proxy.DirectBytes() })
	const help = "Downloads for which this node has searched a target."
	count("glimpse_direct_downloads_total", help, prometheus.Labels{"result": "redirected"}, func() int64 { return n.direct.Stats().Redirects })
	count("glimpse_direct_downloads_total", help, prometheus.Labels{"result": "no_target"}, func() int64 { return n.direct.Stats().WithoutTarget })
	return n.direct
}

// directAuth returns how the node checks callers, or "" if only its proxy may send requests.
func directAuth(c config.Config) string {
	//mutate:false TestTokensAreNotRedirectedToUnsafeTargets
	if c.Auth.Mode == "trusted-headers" {
		return ""
	}
	return c.Auth.Mode
}

// directTargets returns the nodes that may get clients. Nodes with the role client run on hypervisors.
func (n *Node) directTargets() (all []direct.Node) {
	if n.cluster == nil {
		return []direct.Node{{ID: n.id, Zone: n.config.Node.Zone, Local: true}}
	}
	for _, m := range n.cluster.members.Placement().Nodes() {
		if m.Role == placement.Member && m.State == placement.Ready {
			all = append(all, direct.Node{ID: m.ID, Zone: m.Zone, Edge: m.Edge, Local: m.ID == n.id || config.IsLoopback(m.Peer)})
		}
	}
	return all
}

// offerDownloads returns the addresses at which clients can download from this node now.
func (n *Node) offerDownloads() direct.Offer {
	c := n.config
	//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate !ready || => !ready && false ||
	//mutate:replace TestNodeOnHypervisorIsNoTarget c.Node.Role == "client" => false
	if ready, _ := n.health.ready(); !ready || directAuth(c) == "" || c.Node.Role == "client" {
		return direct.Offer{}
	}
	o := direct.Offer{Auth: directAuth(c), Load: n.proxy.ActiveDownloads()}
	if n.cluster != nil { // other nodes use the same link as clients, and their own clients wait for this data
		o.Load += n.cluster.server.RunningRanges()
	}
	o.HTTP, o.HTTPS = directAddresses(c, n.gossipHost())
	if n.tlsCert == nil || !n.tlsCert.servesAnyClientAt(o.HTTPS, time.Now()) {
		o.HTTPS = ""
	}
	return o
}

// gossipHost returns the address under which the other nodes know this machine, or "".
func (n *Node) gossipHost() (host string) {
	if n.cluster != nil {
		host, _, _ = net.SplitHostPort(n.cluster.members.Address())
	}
	return host
}

// directAddresses returns the addresses of both listeners for clients. A listener on all addresses has the host
// anyHost. cluster.advertise.api can name either listener, and its host counts for both.
func directAddresses(c config.Config, anyHost string) (plain, tls string) {
	host, port, _ := net.SplitHostPort(c.Cluster.Advertise.API)
	_, tlsPort, _ := net.SplitHostPort(c.Listen.TLS.Address)
	addressOf := func(listen string) string {
		listenHost, listenPort, err := net.SplitHostPort(advertisedAddress(listen))
		if err != nil || config.IsLoopback(listen) && !config.IsLoopback(c.Cluster.Advertise.API) {
			return listen
		}
		return net.JoinHostPort(cmp.Or(host, listenHost, anyHost), listenPort)
	}
	plain, tls = addressOf(c.Listen.API), addressOf(c.Listen.TLS.Address)
	if host != "" && port != tlsPort {
		plain = c.Cluster.Advertise.API
	}
	return plain, tls
}

// servesAnyClientAt reports whether a client that trusts the CA can connect to the address. Nova does not repeat a
// request after an error of TLS, and the load balancer may be the only one with a client certificate.
func (c *certificate) servesAnyClientAt(address string, now time.Time) bool {
	conf := c.current.Load().conf
	leaf := conf.Certificates[0].Leaf
	host, _, err := net.SplitHostPort(address)
	//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate conf.ClientCAs == nil => true
	//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate leaf.VerifyHostname(host) == nil => host != ""
	return err == nil && conf.ClientCAs == nil && leaf != nil && leaf.VerifyHostname(host) == nil &&
		//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate now.Before(leaf.NotAfter) => true
		//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate !now.Before(leaf.NotBefore) => true
		!now.Before(leaf.NotBefore) && now.Before(leaf.NotAfter)
}
