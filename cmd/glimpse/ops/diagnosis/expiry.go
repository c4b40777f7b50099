package diagnosis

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

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/base/pemfile"
)

const (
	// expiryWarning is less than the 30 days at which ACME clients renew a certificate. The alert has the same limit.
	expiryWarning = 28 * 24 * time.Hour
	// maxOwnAuthorities separates the CA files of an operator from those of a distribution, which always contain some expired
	// certificates that nobody uses.
	maxOwnAuthorities = 16
)

// Expiry is the time at which the certificates in one file stop working.
type Expiry struct {
	Key string // of the configuration
	At  time.Time
}

// FindExpiry returns the first end of a certificate that has no renewed one beside it. Of a distribution's file, it returns
// the last end. It returns nothing for an invalid file: the part of the node that uses the file reports that.
func FindExpiry(key string, text []byte) []Expiry {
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
		return []Expiry{{key, ends[len(ends)-1]}}
	}
	return []Expiry{{key, ends[0]}}
}

// IsReloaded reports whether a running node notices that the file has changed.
func (e Expiry) IsReloaded() bool {
	return strings.HasPrefix(e.Key, "listen.") || strings.HasPrefix(e.Key, "cluster.")
}

// Problem returns false if the certificate is valid for long enough.
func (e Expiry) Problem() (Problem, bool) {
	verb, remedy := "expires", "replace the file, and restart the node"
	switch left := time.Until(e.At); {
	//mutate:true TestExpiryIsReportedInTimeWithItsRemedy
	case left > expiryWarning:
		return Problem{}, false
	case left <= 0:
		verb = "has expired"
	}
	switch {
	case e.Key == "cluster.tls.cert":
		remedy = "run glimpse cluster cert renew on the node, or glimpse cluster renew on the machine with the CA"
	case e.Key == "cluster.tls.ca":
		remedy = "replace the CA of the cluster, as docs/clustering.md describes"
	case e.IsReloaded():
		remedy = "replace the file, which the node then reads by itself"
	}
	cause := fmt.Sprintf("a certificate in %s %s on %s", e.Key, verb, e.At.UTC().Format(time.DateOnly))
	return Problem{Kind: CertificateExpires, Subject: e.Key, Cause: cause, Remedy: remedy}, true
}

// ExpiryProblems returns the problems of the certificates that a running node uses.
func ExpiryProblems(used []Expiry) (all []Problem) {
	for _, e := range DueExpiries(used) {
		p, _ := e.Problem()
		if e.Key == "listen.tls.cert" && time.Now().After(e.At) { // clients leave before any request could fail
			p.Level = Failing
		}
		all = append(all, p)
	}
	return all
}

// CertificateFiles returns the PEM files that a node with this configuration uses for TLS, by their keys.
func CertificateFiles(c config.Config) map[string]string {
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
	for id := range c.Stores {
		if oc, err := c.DecodeStore(id); err == nil {
			key, file := oc.CAFile()
			files["stores."+id+"."+key] = file
		}
	}
	return files
}

// ReadExpiries reads the certificate files of a configuration.
func ReadExpiries(c config.Config) (all []Expiry) {
	files := CertificateFiles(c)
	for _, key := range slices.Sorted(maps.Keys(files)) {
		if text, err := os.ReadFile(files[key]); err == nil {
			all = append(all, FindExpiry(key, text)...)
		}
	}
	return all
}

// WarnOfExpiries logs the certificates that need to be renewed. An expiry prevents no start, because the node may still
// serve other clients.
func WarnOfExpiries(ctx context.Context, all []Expiry, log *slog.Logger) {
	for _, e := range all {
		if p, isDue := e.Problem(); isDue {
			log.WarnContext(ctx, "a certificate needs to be renewed", "reason", p.Text())
		}
	}
}

// DueExpiries returns the certificates that need to be renewed. That of the node ends with its CA, and only a new CA helps then.
func DueExpiries(all []Expiry) []Expiry {
	all = slices.DeleteFunc(slices.Clone(all), func(e Expiry) bool { _, isDue := e.Problem(); return !isDue })
	if i := slices.IndexFunc(all, func(e Expiry) bool { return e.Key == "cluster.tls.ca" }); i >= 0 {
		end := all[i].At
		all = slices.DeleteFunc(all, func(e Expiry) bool { return e.Key == "cluster.tls.cert" && e.At.Equal(end) })
	}
	return all
}
