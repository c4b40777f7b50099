package node

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
	"glimpse/cluster/transport"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/proxy/reports/tally"
	"glimpse/proxy/sending/direct"

	"github.com/prometheus/client_golang/prometheus"
)

var withdrawnDesc = prometheus.NewDesc("glimpse_direct_withdrawn",
	"1 for each network whose clients are not redirected to this node, because they did not reach it.", []string{"network", "cause"}, nil)

// directDownloads redirects clients past the load balancer.
type directDownloads struct {
	*direct.Service
	tally *tally.Tally // why downloads were not redirected
	trust listen.CloudTrust
}

// openDirect creates the service for direct downloads. A node without api.direct_downloads needs it too, as a target.
func (n *Node) openDirect() *direct.Service {
	c := n.config
	if why := directObstacle(c); why != "" {
		n.log.Warn("api.direct_downloads has no effect on this node", "reason", why)
	}
	//mutate:delete TestPlainClientsGetTLSOnlyWithReasonForTrust
	n.direct.trust.Load(c.Auth.Keystone.CAFile)
	n.direct.tally = direct.NewTally()
	n.direct.Service = direct.New(direct.Config{
		Rules: c.API.Rules, Self: n.id, Zone: c.Node.Zone, Auth: directAuth(c), Nodes: n.directTargets, Offer: n.offerDownloads,
		File: filepath.Join(c.DataDir, datadir.DirectFile), Locate: n.locateData, IsZero: n.isZeroData, Tally: n.direct.tally, Log: n.log,
		Link: n.cluster.link(), IsAside: func() bool { return n.aside.reason() != "" },
		Sends: func(imageID string) bool { return n.proxy.SendsImage(imageID) },
		Ask: func(ctx context.Context, id string, question []byte) ([]byte, error) {
			return n.cluster.ask(ctx, id, transport.CallDirect, question)
		},
	})
	n.cluster.handle(transport.CallDirect, n.direct.Answer)
	//mutate:delete TestUntrustedCertificateFailsOneDownload
	n.inBackground(n.direct.Run)
	n.inBackground(n.direct.LookUpAddresses)
	n.opsRoutes = append(n.opsRoutes, func(mux *http.ServeMux) { handleCommand(mux, opsapi.DirectRetryPath, n.retryDirect) })
	n.metrics.reg.MustRegister(collector(func(to samples) {
		for _, w := range n.direct.Withdrawals() {
			to.gauge(withdrawnDesc, 1, w.Network.String(), w.Cause)
		}
	}))
	count := func(name, help string, labels prometheus.Labels, value func() int64) {
		opts := prometheus.CounterOpts{Name: name, Help: help, ConstLabels: labels}
		n.metrics.reg.MustRegister(prometheus.NewCounterFunc(opts, func() float64 { return float64(value()) }))
	}
	count("glimpse_direct_bytes_total", "Bytes of downloads that were redirected to this node.", nil, func() int64 { return n.proxy.DirectBytes() })
	const help = "Downloads for which this node has searched a target."
	count("glimpse_direct_downloads_total", help, prometheus.Labels{"result": "redirected"}, func() int64 { return n.direct.Stats().Redirects })
	count("glimpse_direct_downloads_total", help, prometheus.Labels{"result": "no_target"}, func() int64 { return n.direct.Stats().WithoutTarget })
	return n.direct.Service
}

// directObstacle returns the mistake that the configuration alone shows, or "".
func directObstacle(c config.Config) string {
	plain, tls := directAddresses(c, "localhost")
	isRemote := func(n direct.Network) bool { return !n.Prefix.Addr().IsLoopback() }
	switch {
	case len(c.API.Rules.Networks) == 0:
		return ""
	case directAuth(c) == "":
		return "it needs another auth.mode than trusted-headers"
	case len(c.Log.TrustedProxies) == 0:
		return "it needs the load balancers in log.trusted_proxies"
	case slices.ContainsFunc(c.API.Rules.Networks, isRemote) && c.Node.Role != "client" && config.IsLoopback(c.Listen.API) &&
		!direct.Offer{HTTP: plain, HTTPS: tls}.ServesOtherMachines():
		return "it listens only on a loopback address, to which no client can be redirected"
	}
	return ""
}

// retryDirect answers opsapi.Client.RetryDirect.
func (n *Node) retryDirect(ctx context.Context, _ struct{}) (any, error) {
	n.log.InfoContext(ctx, "an operator lets all clients try direct downloads again")
	silent := n.direct.Retry(ctx)
	for i, id := range silent {
		if other, err := n.cluster.node(id); err == nil {
			silent[i] = cmp.Or(other.Name, id)
		}
	}
	return silent, nil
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
		return []direct.Node{{ID: n.id, Name: n.config.NodeName(), Zone: n.config.Node.Zone, Local: true}}
	}
	for _, m := range n.cluster.members.Placement().Nodes() {
		if m.Role == placement.Member {
			local := m.ID == n.id || config.IsLoopback(m.Peer)
			all = append(all, direct.Node{
				ID: m.ID, Name: m.Name, Zone: m.Zone, Edge: m.Edge, Local: local, Unready: m.State != placement.Ready,
			})
		}
	}
	return all
}

// offerDownloads returns the addresses at which clients can download from this node now.
func (n *Node) offerDownloads() direct.Offer {
	c := n.config
	//mutate:replace TestClientsOfTLSGetOnlyTargetsWithUsableCertificate !ready || => !ready && false ||
	//mutate:replace TestNodeOnHypervisorIsNoTarget c.Node.Role == "client" => false
	if ready, _ := n.health.ready(); !ready || !n.servesNewCallers() || directAuth(c) == "" || c.Node.Role == "client" {
		return direct.Offer{}
	}
	//mutate:false cmd/tests/systest/node.TestAcceptedClientsGetDataAtLimitOfOpenFiles
	if n.toClients.LacksFiles(time.Second) { // a redirected client would wait for its connection
		return direct.Offer{}
	}
	//mutate:false TestNodeThatHasSteppedAsideIsNoTarget
	if n.aside.reason() != "" {
		return direct.Offer{}
	}
	o := direct.Offer{Auth: directAuth(c), Load: n.proxy.ActiveDownloads()}
	var tls string
	o.HTTP, tls = directAddresses(c, n.gossipHost())
	if n.tlsCert != nil {
		cert := n.tlsCert.Current()
		o.Issuer = cert.Issuer()
		//mutate:true TestClientsOfTLSGetOnlyTargetsWithUsableCertificate
		if cert.ServesAnyClientAt(tls, time.Now()) {
			//mutate:replace TestPlainClientsGetTLSOnlyWithReasonForTrust n.direct.trust.Trusts(cert) => true
			o.HTTPS, o.Trusted = tls, n.direct.trust.Trusts(cert)
		}
	}
	return o
}

func (n *Node) locateData(d direct.Data, off int64) (owned, cached bool) {
	if n.cluster == nil {
		return false, false
	}
	g, o := n.settings.Geometry, chunk.Object{Key: chunk.Key(d.Key), Size: d.Size}
	owner, _ := n.cluster.members.Placement().Owner(n.config.Node.Zone, o.Key, g.ExtentOf(g.ChunkIndex(off)))
	return owner.ID == n.id, n.cache.IsResident(o, g.ChunkIndex(off))
}

func (n *Node) isZeroData(d direct.Data, off int64) bool {
	digest, known := n.cache.Digest(chunk.Object{Key: chunk.Key(d.Key), Size: d.Size}, n.settings.Geometry.ChunkIndex(off))
	return known && digest == chunk.Digest{}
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
