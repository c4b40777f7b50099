package node

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"sync/atomic"

	"glimpse/registry/pemfile"
)

// issuer returns a digest of all that leads a client from the certificate to its CA. A renewal keeps it. Another CA with the
// same name changes it, and so does an intermediate certificate that was missing.
func (c *loadedCertificate) issuer() string {
	pair, sum := c.conf.Certificates[0], sha256.New()
	if leaf := pair.Leaf; leaf != nil {
		sum.Write(leaf.RawIssuer)
		//mutate:delete TestIssuerSurvivesOnlyRenewal
		sum.Write(leaf.AuthorityKeyId)
		if bytes.Equal(leaf.RawIssuer, leaf.RawSubject) {
			sum.Write(leaf.RawSubjectPublicKeyInfo)
		}
	}
	for _, intermediate := range pair.Certificate[1:] {
		sum.Write(intermediate)
	}
	return hex.EncodeToString(sum.Sum(nil)[:8])
}

// cloudTrust knows the CAs of auth.keystone.cafile. Deployment tools give all services of a cloud the same file, so hypervisors
// trust these CAs too. The CAs of the system prove nothing, because Python's programs often bring their own list.
type cloudTrust struct {
	authorities *x509.CertPool // nil: no such file
	last        atomic.Pointer[trustResult]
}

type trustResult struct {
	cert    *loadedCertificate
	trusted bool
}

func (t *cloudTrust) load(caFile string) {
	if pool := x509.NewCertPool(); caFile != "" && pemfile.ReadCertificates(pool, caFile) == nil { // users of the file report its errors
		t.authorities = pool
	}
}

func (t *cloudTrust) trusts(c *loadedCertificate) bool {
	if last := t.last.Load(); last != nil && last.cert == c {
		return last.trusted
	}
	if t.authorities == nil {
		return false
	}
	pair, intermediates := c.conf.Certificates[0], x509.NewCertPool()
	for _, der := range pair.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			intermediates.AddCert(intermediate)
		}
	}
	_, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: t.authorities, Intermediates: intermediates})
	//mutate:replace TestPlainClientsGetTLSOnlyWithReasonForTrust err == nil => true || err == nil
	result := &trustResult{c, err == nil}
	t.last.Store(result)
	return result.trusted
}
