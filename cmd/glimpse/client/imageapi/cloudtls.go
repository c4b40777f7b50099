package imageapi

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"glimpse/registry/base/pemfile"
)

var (
	trueWords  = []string{"1", "true", "yes", "on"}
	falseWords = []string{"0", "false", "no", "off"}
)

func (s settings) isOneOf(key string, words []string) bool {
	return slices.Contains(words, strings.ToLower(s.text(key)))
}

// trust contains the TLS settings of a cloud.
type trust struct {
	insecure  bool
	ca        string // the trusted authorities; "": those of the system
	caKey     string // name of the setting for ca
	cert, key string // of the client
}

// trust returns the TLS settings. As in openstacksdk, verify is a boolean or the path of the trusted authorities, and
// cacert wins over this path. So a misspelled "false" is a missing file, and never ends the checks.
func (s settings) trust() trust {
	t := trust{cert: expandHome(s.expand(s.text("cert"))), key: expandHome(s.expand(s.text("key"))), caKey: "cacert"}
	//mutate:replace TestOnlyExplicitOffEndsChecksOfCertificates s.isOneOf("verify", falseWords) => s.text("verify") != ""
	t.insecure = s.isOneOf("insecure", trueWords) || s.isOneOf("verify", falseWords)
	if s.text("cacert") == "" && !s.isOneOf("verify", trueWords) {
		t.caKey = "verify"
	}
	if !t.insecure {
		t.ca = expandHome(s.expand(s.text(t.caKey)))
	}
	return t
}

// withMissingTLS returns the cloud with the files of the variables for which it has none of its own.
func (s settings) withMissingTLS(variables settings) settings {
	files := settings{"cert": variables["cert"], "key": variables["key"]}
	if s.trust().ca == "" { // cacert would win over a path in verify
		files["cacert"] = variables["cacert"]
	}
	return files.with(s)
}

// load reads the files.
func (t trust) load() (*tls.Config, error) {
	c, err := pemfile.ClientTLS("", t.cert, t.key)
	if err != nil {
		return nil, invalidLogin(err)
	}
	//mutate:true TestProbeJudgesCertificateAsNovaAfterHandshake
	c.InsecureSkipVerify = t.insecure
	if t.ca == "" {
		c.RootCAs = defaultAuthorities()
		return c, nil
	}
	c.RootCAs = x509.NewCertPool()
	if err := readAuthorities(c.RootCAs, t.ca); err != nil {
		form := map[string]string{"verify": "true, false or the path of trusted certificates"}[t.caKey]
		return nil, invalidLogin(fmt.Errorf("%s must be %s: %w", t.caKey, cmp.Or(form, "the path of trusted certificates"), err))
	}
	return c, nil
}

// systemBundles are the files in which the distributions of Linux join their authorities.
var systemBundles = []string{
	"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
	"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
}

// usedSystemAuthorities is set by the first login that trusts the authorities of the system. Go reads these only once
// in a process, so later logins would miss a new one.
var usedSystemAuthorities atomic.Bool

// defaultAuthorities returns the current authorities of the system, and those that a variable names for Python's
// clients. nil lets Go read those of the system. The variables are meant for other programs, so a wrong path is no
// error.
func defaultAuthorities() *x509.CertPool {
	python := cmp.Or(os.Getenv("REQUESTS_CA_BUNDLE"), os.Getenv("CURL_CA_BUNDLE"))
	isRepeated := usedSystemAuthorities.Swap(true)
	if python == "" && !isRepeated {
		return nil
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		return nil
	}
	_ = readAuthorities(pool, python)
	if !isRepeated {
		return pool
	}
	bundles := systemBundles
	if file := os.Getenv("SSL_CERT_FILE"); file != "" {
		bundles = []string{file}
	}
	for _, folder := range filepath.SplitList(os.Getenv("SSL_CERT_DIR")) {
		_ = readAuthorities(pool, folder)
	}
	for _, file := range bundles {
		if text, err := os.ReadFile(file); err == nil { // as in Go, the first file counts
			pool.AppendCertsFromPEM(text)
			break
		}
	}
	return pool
}

// hashedName matches the files that OpenSSL reads in a folder of authorities.
var hashedName = regexp.MustCompile(`^[0-9a-f]{8}\.[0-9]+$`)

// readAuthorities reads a PEM file, or a folder that "openssl rehash" has prepared.
func readAuthorities(pool *x509.CertPool, path string) error {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return pemfile.ReadCertificates(pool, path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		// Such folders often have links to removed files. A skipped file only reduces the trust.
		if hashedName.MatchString(e.Name()) && pemfile.ReadCertificates(pool, filepath.Join(path, e.Name())) == nil {
			found = true
		}
	}
	if !found {
		return fmt.Errorf("the folder %s has no certificates with the names that openssl rehash gives them", path)
	}
	return nil
}
