package node

import (
	"context"
	"slices"
	"time"

	"glimpse/cmd/glimpse/node/listen"
	"glimpse/cmd/glimpse/ops/diagnosis"

	"github.com/prometheus/client_golang/prometheus"
)

// certificateWatch knows when the certificates in use expire. A renewed file counts only when the node uses it.
type certificateWatch struct {
	node    *Node
	atStart []diagnosis.Expiry
	logged  []string // only logNew uses it
}

func newCertificateWatch(n *Node) *certificateWatch {
	return &certificateWatch{node: n, atStart: slices.DeleteFunc(diagnosis.ReadExpiries(n.config), diagnosis.Expiry.IsReloaded)}
}

func (w *certificateWatch) expiries() []diagnosis.Expiry {
	n, all, find := w.node, w.atStart, diagnosis.FindExpiry
	for _, c := range []*listen.Certificate{n.tlsCert, n.ops.cert} {
		if c != nil {
			section, cert, clientCA := c.PublicFiles()
			all = slices.Concat(all, find(section+".cert", cert), find(section+".client_ca", clientCA))
		}
	}
	if n.cluster != nil && n.cluster.identity != nil {
		ca, cert := n.cluster.identity.Certificates()
		all = slices.Concat(all, find("cluster.tls.ca", ca), find("cluster.tls.cert", cert))
	}
	return all
}

// logNew logs each certificate once when its warning begins, and once when it has expired.
func (w *certificateWatch) logNew(ctx context.Context) {
	var texts []string
	for _, e := range diagnosis.DueExpiries(w.expiries()) {
		p, _ := e.Problem()
		if texts = append(texts, p.Text()); !slices.Contains(w.logged, p.Text()) {
			diagnosis.WarnOfExpiries(ctx, []diagnosis.Expiry{e}, w.node.log)
		}
	}
	w.logged = texts
}

var expiryDesc = prometheus.NewDesc("glimpse_certificate_seconds",
	"Remaining validity of the certificates in use, by the key of their file in the configuration.", []string{"key"}, nil)

func (w *certificateWatch) sendMetrics(to samples) {
	for _, e := range w.expiries() {
		to.gauge(expiryDesc, float64(e.At.Unix()-time.Now().Unix()), e.Key)
	}
	for _, e := range w.node.endpoints.all() {
		if e.WarnsOfExpiry() {
			to.gauge(expiryDesc, float64(e.Expires.Unix()-time.Now().Unix()), e.URL)
		}
	}
}
