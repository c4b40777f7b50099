package node

import (
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"glimpse/backends/open"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry/pemfile"

	"github.com/prometheus/client_golang/prometheus"
)

const (
	// expiryWarning is less than the 30 days at which ACME clients renew a certificate. The alert has the same limit.
	expiryWarning = 28 * 24 * time.Hour
	// maxOwnAuthorities separates the CA files of an operator from those of a distribution, which always contain some expired
	// certificates that nobody uses.
	maxOwnAuthorities = 16
)

// expiry is the time at which the certificates in one file stop working.
type expiry struct {
	key string // of the configuration
	at  time.Time
}

// findExpiry returns the first end of a certificate that has no renewed one beside it. Of a distribution's file, it returns
// the last end. It returns nothing for an invalid file: the part of the node that uses the file reports that.
func findExpiry(key string, text []byte) []expiry {
	all, _ := pemfile.Certificates(text)
	latest := map[string]time.Time{} // by subject
	for _, der := range all {
		if c, err := x509.ParseCertificate(der); err == nil && c.NotAfter.After(latest[string(c.RawSubject)]) {
			latest[string(c.RawSubject)] = c.NotAfter
		}
	}
	ends := slices.SortedFunc(maps.Values(latest), time.Time.Compare)
	switch {
	case len(ends) == 0:
		return nil
	case len(ends) > maxOwnAuthorities:
		return []expiry{{key, ends[len(ends)-1]}}
	}
	return []expiry{{key, ends[0]}}
}

// isReloaded reports whether a running node notices that the file has changed.
func (e expiry) isReloaded() bool {
	return strings.HasPrefix(e.key, "listen.") || strings.HasPrefix(e.key, "cluster.")
}

// problem returns "" if the certificate is valid for long enough.
func (e expiry) problem() string {
	verb, remedy := "expires", "replace the file, and restart the node"
	switch left := time.Until(e.at); {
	case left > expiryWarning:
		return ""
	case left <= 0:
		verb = "has expired"
	}
	switch {
	case e.key == "cluster.tls.cert":
		remedy = "run glimpse cluster cert renew on the node"
	case e.key == "cluster.tls.ca":
		remedy = "replace the CA of the cluster, as docs/clustering.md describes"
	case e.isReloaded():
		remedy = "replace the file, which the node then reads by itself"
	}
	return fmt.Sprintf("a certificate in %s %s on %s: %s", e.key, verb, e.at.UTC().Format(time.DateOnly), remedy)
}

// certificateFilesOf returns the PEM files that a node with this configuration uses for TLS, by their keys.
func certificateFilesOf(c config.Config) map[string]string {
	files := map[string]string{"auth.keystone.cafile": c.Auth.Keystone.CAFile}
	if t := c.Listen.TLS; t.Address != "" {
		files["listen.tls.cert"], files["listen.tls.client_ca"] = t.Cert, t.ClientCA
	}
	if t := c.Listen.OpsTLS; t.ClientCA != "" {
		files["listen.ops_tls.cert"], files["listen.ops_tls.client_ca"] = t.Cert, t.ClientCA
	}
	if c.IsClustered() {
		files["cluster.tls.cert"], files["cluster.tls.ca"] = c.Cluster.TLS.Cert, c.Cluster.TLS.CA
	}
	if t := c.Notifications; t.TransportURL != "" && t.SSL {
		files["notifications.ssl_cert_file"], files["notifications.ssl_ca_file"] = t.SSLCertFile, t.SSLCAFile
	}
	if c.Notifications.WebhookURL != "" {
		files["notifications.webhook_ca_file"] = c.Notifications.WebhookCAFile
	}
	if c.Registry.Upstream != "" {
		files["registry.ca_file"] = c.Registry.CAFile
		return files
	}
	address := c.Registry.URL.Reveal()
	args, _ := url.ParseQuery(address[strings.LastIndexByte(address, '?')+1:]) // the database reports an invalid URL
	files["registry.url.ssl_cert"], files["registry.url.ssl_ca"] = args.Get("ssl_cert"), args.Get("ssl_ca")
	for id, keys := range c.Stores {
		if oc, err := open.Decode(id, keys, open.Dirs{Data: c.DataDir, Config: c.FilesDir()}); err == nil {
			key, file := storeCAFile(oc.Driver)
			files["stores."+id+"."+key] = file
		}
	}
	return files
}

func storeCAFile(driver open.Driver) (key, file string) {
	switch d := driver.(type) {
	case *open.S3:
		return "cacert", d.CAFile
	case *open.Swift:
		return "cacert", d.CACert
	case *open.Web:
		return "ca_file", d.CAFile
	}
	return "", ""
}

// readExpiries reads the certificate files of a configuration.
func readExpiries(c config.Config) (all []expiry) {
	files := certificateFilesOf(c)
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if text, err := os.ReadFile(files[key]); err == nil {
			all = append(all, findExpiry(key, text)...)
		}
	}
	return all
}

// warnOfExpiries is a part of Check. An expiry prevents no start, because the node may still serve other clients.
func warnOfExpiries(ctx context.Context, all []expiry, log *slog.Logger) {
	for _, e := range all {
		if text := e.problem(); text != "" {
			log.WarnContext(ctx, "a certificate needs to be renewed", "reason", text)
		}
	}
}

// certificateWatch knows when the certificates in use expire. A renewed file counts only when the node uses it.
type certificateWatch struct {
	node    *Node
	atStart []expiry
	logged  []string // only logNew uses it
}

func newCertificateWatch(n *Node) *certificateWatch {
	return &certificateWatch{node: n, atStart: slices.DeleteFunc(readExpiries(n.config), expiry.isReloaded)}
}

func (w *certificateWatch) expiries() []expiry {
	n, all := w.node, slices.Clone(w.atStart)
	for _, c := range []*certificate{n.tlsCert, n.ops.cert} {
		if c != nil {
			files := c.current.Load().files
			all = slices.Concat(all, findExpiry(c.section+".cert", files[0]), findExpiry(c.section+".client_ca", files[2]))
		}
	}
	if n.cluster != nil && n.cluster.identity != nil {
		ca, cert := n.cluster.identity.Certificates()
		all = slices.Concat(all, findExpiry("cluster.tls.ca", ca), findExpiry("cluster.tls.cert", cert))
	}
	return all
}

// due returns the certificates that need to be renewed. That of the node ends with its CA, and only a new CA helps then.
func (w *certificateWatch) due() []expiry {
	all := slices.DeleteFunc(w.expiries(), func(e expiry) bool { return e.problem() == "" })
	if i := slices.IndexFunc(all, func(e expiry) bool { return e.key == "cluster.tls.ca" }); i >= 0 {
		same := expiry{"cluster.tls.cert", all[i].at}
		all = slices.DeleteFunc(all, func(e expiry) bool { return e.key == same.key && e.at.Equal(same.at) })
	}
	return all
}

// logNew logs each certificate once when its warning begins, and once when it has expired.
func (w *certificateWatch) logNew(ctx context.Context) {
	var texts []string
	for _, e := range w.due() {
		if texts = append(texts, e.problem()); !slices.Contains(w.logged, e.problem()) {
			warnOfExpiries(ctx, []expiry{e}, w.node.log)
		}
	}
	w.logged = texts
}

var expiryDesc = prometheus.NewDesc("glimpse_certificate_seconds",
	"Remaining validity of the certificates in use, by the key of their file in the configuration.", []string{"key"}, nil)

func (w *certificateWatch) sendMetrics(to samples) {
	for _, e := range w.expiries() {
		to.gauge(expiryDesc, float64(e.at.Unix()-time.Now().Unix()), e.key)
	}
}
