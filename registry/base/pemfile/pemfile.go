// Package pemfile reads certificates and keys from PEM files. Such files are often joined from parts, or edited on
// another system, so a part may lack its last newline, or begin with a byte order mark. The PEM package of the standard
// library silently skips such parts. This package reads them, and returns an error that names a part that it can't read.
package pemfile

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/fips140"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
)

var (
	beginLine = regexp.MustCompile(`(?m)(?:^|-----)[ \t\x{FEFF}]*(-----BEGIN ([^\r\n-]+)-----)`)
	indent    = regexp.MustCompile(`(?m)^[ \t]+`)

	errNoCertificate = errors.New("the file contains no certificate in PEM form")
)

// Blocks returns all readable parts of a file, also with an error. The error names the first damaged part.
func Blocks(text []byte) (all []*pem.Block, err error) {
	found := beginLine.FindAllSubmatchIndex(text, -1)
	for i, at := range found {
		part := text[at[2]:]
		if i+1 < len(found) {
			part = text[at[2]:found[i+1][2]]
		}
		kind := string(text[at[4]:at[5]])
		end := []byte("-----END " + kind + "-----")
		before, _, closed := bytes.Cut(part, end)
		block, _ := pem.Decode(append(indent.ReplaceAll(before, nil), end...))
		if closed && block != nil {
			all = append(all, block)
		} else if err == nil {
			err = fmt.Errorf("line %d: the %s is damaged or incomplete", 1+bytes.Count(text[:at[2]], []byte("\n")), strings.ToLower(kind))
		}
	}
	return all, err
}

// Certificates returns all certificates of a PEM file in DER form. The result has at least one.
func Certificates(text []byte) (all [][]byte, err error) {
	parts, err := Blocks(text)
	if err != nil {
		return nil, err
	}
	for _, b := range parts {
		if !strings.HasSuffix(b.Type, "CERTIFICATE") {
			continue
		}
		// OpenSSL appends its trust settings to a TRUSTED CERTIFICATE.
		var certificate asn1.RawValue
		if _, err := asn1.Unmarshal(b.Bytes, &certificate); err != nil {
			return nil, fmt.Errorf("certificate %d is damaged: %w", len(all)+1, err)
		}
		all = append(all, certificate.FullBytes)
	}
	if len(all) == 0 {
		return nil, errNoCertificate
	}
	return all, nil
}

// AddCertificates adds the certificates of a PEM file to a pool. It skips those that Go does not support, for example
// with an unknown version, unless there are no others.
func AddCertificates(pool *x509.CertPool, text []byte) error {
	all, err := Certificates(text)
	if err != nil {
		return err
	}
	var unsupported error
	added := 0
	for i, der := range all {
		c, err := x509.ParseCertificate(der)
		if err == nil {
			pool.AddCert(c)
			added++
			continue
		}
		err = fmt.Errorf("certificate %d of %d can't be read: %w", i+1, len(all), err)
		//mutate:false TestAllCertificatesOfJoinedFilesAreTrusted
		if !isComplete(der) {
			return err
		}
		unsupported = err
	}
	if added > 0 {
		return nil
	}
	return unsupported
}

// isComplete reports whether the data has the three parts of a certificate.
func isComplete(der []byte) bool {
	var parts struct {
		Content, Algorithm asn1.RawValue
		Signature          asn1.BitString
	}
	_, err := asn1.Unmarshal(der, &parts)
	return err == nil
}

// ReadCertificates adds all certificates in the PEM file with this name to a pool.
func ReadCertificates(pool *x509.CertPool, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if err := AddCertificates(pool, text); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return nil
}

// KeyPair parses a certificate, with further ones of its chain, and its key.
func KeyPair(cert, key []byte) (tls.Certificate, error) {
	chain, err := Certificates(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the certificate: %w", err)
	}
	parts, err := Blocks(key)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("the key: %w", err)
	}
	for _, b := range parts {
		if !strings.HasSuffix(b.Type, "PRIVATE KEY") {
			continue
		}
		if b.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(b.Headers["Proc-Type"], "ENCRYPTED") {
			return tls.Certificate{}, errors.New("the key is encrypted with a passphrase, which a server can't enter. Write the key without it: openssl pkey -in KEY -out NEW_KEY")
		}
		var text bytes.Buffer
		for _, der := range chain {
			_ = pem.Encode(&text, &pem.Block{Type: "CERTIFICATE", Bytes: der}) // a buffer has no errors
		}
		pair, err := tls.X509KeyPair(text.Bytes(), pem.EncodeToMemory(&pem.Block{Type: b.Type, Bytes: b.Bytes}))
		if err == nil && fips140.Enabled() {
			err = checkApproved(pair.Leaf.PublicKey)
		}
		return pair, err
	}
	return tls.Certificate{}, errors.New("the key file contains no private key in PEM form")
}

// checkApproved refuses the keys that crypto/tls refuses in FIPS 140-3 mode, before connections fail.
func checkApproved(key any) error {
	switch k := key.(type) {
	case *rsa.PublicKey:
		//mutate:false TestKeysNeedApprovedSizeInFIPSMode
		if k.N.BitLen() < 2048 {
			return fmt.Errorf("the RSA key has %d bits. In FIPS 140-3 mode, it needs 2048 or more", k.N.BitLen())
		}
	case *ecdsa.PublicKey:
		if k.Curve == elliptic.P224() {
			return errors.New("the key uses the curve P-224. In FIPS 140-3 mode, use P-256, P-384 or P-521")
		}
	}
	return nil
}

// ReadKeyPair reads a certificate and its key from PEM files.
func ReadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	cert, err := os.ReadFile(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := os.ReadFile(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	pair, err := KeyPair(cert, key)
	if err != nil {
		return pair, fmt.Errorf("%s and %s: %w", certFile, keyFile, err)
	}
	return pair, nil
}

// ClientTLS returns the settings of a client with its authorities, certificate and key. "": no file.
func ClientTLS(ca, cert, key string) (*tls.Config, error) {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	//mutate:false TestClientTrustsOnlyItsAuthorities
	if ca != "" {
		c.RootCAs = x509.NewCertPool()
		//mutate:false TestClientUsesEachFileOrFails
		if err := ReadCertificates(c.RootCAs, ca); err != nil {
			return nil, err
		}
	}
	if cert != "" || key != "" {
		pair, err := ReadKeyPair(cmp.Or(cert, key), cmp.Or(key, cert))
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
	}
	return c, nil
}
