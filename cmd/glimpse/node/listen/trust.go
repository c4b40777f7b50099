package listen

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pemfile"
)

// Issuer returns a digest of all that leads a client from the certificate to its CA. A renewal keeps it. Another CA with the
// same name changes it, and so does an intermediate certificate that was missing.
func (c *LoadedCertificate) Issuer() string {
	pair, sum := c.conf.Certificates[0], sha256.New()
	if leaf := pair.Leaf; leaf != nil {
		//mutate:delete TestIssuerDiffersWithoutKeyIdentifiers
		sum.Write(leaf.RawIssuer)
		//mutate:delete TestIssuerSurvivesOnlyRenewal
		sum.Write(leaf.AuthorityKeyId)
		if bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
			//mutate:delete TestIssuerDiffersWithoutKeyIdentifiers
			sum.Write(leaf.RawSubjectPublicKeyInfo)
		}
	}
	for _, intermediate := range pair.Certificate[1:] {
		//mutate:delete TestIssuerSurvivesOnlyRenewal
		sum.Write(intermediate)
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

// CloudTrust knows the CAs of auth.keystone.cafile. Deployment tools give all services of a cloud the same file, so hypervisors
// trust these CAs too. The CAs of the system prove nothing, because Python's programs often bring their own list.
type CloudTrust struct {
	authorities *x509.CertPool // nil: no such file
	last        atomic.Pointer[trustResult]
}

type trustResult struct {
	cert    *LoadedCertificate
	trusted bool
}

// Load reads the CAs. Call it once, before Trusts.
func (t *CloudTrust) Load(caFile string) {
	if pool := x509.NewCertPool(); caFile != "" && pemfile.ReadCertificates(pool, caFile) == nil { // users of the file report its errors
		t.authorities = pool
	}
}

// Trusts reports whether the certificate leads to one of the CAs.
func (t *CloudTrust) Trusts(c *LoadedCertificate) bool {
	//mutate:replace TestCloudTrustsOnlyChainsToItsFile last.cert == c => true
	if last := t.last.Load(); last != nil && last.cert == c {
		return last.trusted
	}
	//mutate:false TestCloudTrustsOnlyChainsToItsFile
	if t.authorities == nil {
		return false
	}
	pair, intermediates := c.conf.Certificates[0], x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			//mutate:delete TestCloudTrustsOnlyChainsToItsFile
			intermediates.AddCert(intermediate)
		}
	}
	_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: t.authorities, Intermediates: intermediates})
	//mutate:replace cmd/glimpse/node.TestPlainClientsGetTLSOnlyWithReasonForTrust err == nil => true || err == nil
	//mutate:replace TestCloudTrustsOnlyChainsToItsFile err == nil => true || err == nil
	result := &trustResult{c, err == nil}
	t.last.Store(result)
	return result.trusted
}

// ServesAnyClientAt reports whether a client that trusts the CA can connect to the address. Nova does not repeat a
// request after an error of TLS, and the load balancer may be the only one with a client certificate.
func (c *LoadedCertificate) ServesAnyClientAt(address string, now time.Time) bool {
	conf := c.conf
	leaf := conf.Certificates[0].Leaf
	host, _, err := net.SplitHostPort(address)
	//mutate:replace cmd/glimpse/node.TestClientsOfTLSGetOnlyTargetsWithUsableCertificate conf.ClientCAs == nil => true
	//mutate:replace cmd/glimpse/node.TestClientsOfTLSGetOnlyTargetsWithUsableCertificate leaf.VerifyHostname(host) == nil => host != ""
	//mutate:replace TestOnlyValidServerCertificateServesAnyClient conf.ClientCAs == nil => true
	//mutate:replace TestOnlyValidServerCertificateServesAnyClient leaf.VerifyHostname(host) == nil => host != ""
	return err == nil && conf.ClientCAs == nil && isForServers(leaf) && leaf.VerifyHostname(host) == nil &&
		//mutate:replace cmd/glimpse/node.TestClientsOfTLSGetOnlyTargetsWithUsableCertificate now.Before(leaf.NotAfter) => true
		//mutate:replace cmd/glimpse/node.TestClientsOfTLSGetOnlyTargetsWithUsableCertificate !now.Before(leaf.NotBefore) => true
		//mutate:replace TestOnlyValidServerCertificateServesAnyClient now.Before(leaf.NotAfter) => true
		//mutate:replace TestOnlyValidServerCertificateServesAnyClient !now.Before(leaf.NotBefore) => true
		!now.Before(leaf.NotBefore) && now.Before(leaf.NotAfter)
}

func isForServers(leaf *x509.Certificate) bool {
	//mutate:true TestOnlyValidServerCertificateServesAnyClient
	return leaf != nil && (len(leaf.ExtKeyUsage) == 0 || slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth))
}
