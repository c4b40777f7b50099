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

	"glimpse/registry/pemfile"
)

var (
	trueWords  = []string{"1", "true", "yes", "on"}
	falseWords = []string{"0", "false", "no", "off"}
)

func (s settings) isOneOf(key string, words []string) bool {
	return slices.Contains(words, strings.ToLower(s.text(key)))
}

// tlsConfig returns the TLS settings of a cloud. As in openstacksdk, verify is a boolean or the path of the trusted
// authorities, and cacert wins over this path. So a misspelled "false" is a missing file, and never ends the checks.
func (s settings) tlsConfig() (*tls.Config, error) {
	c, err := pemfile.ClientTLS("", expandHome(s.text("cert")), expandHome(s.text("key")))
	if err != nil {
		return nil, err
	}
	//mutate:replace TestOnlyExplicitOffEndsChecksOfCertificates s.isOneOf("verify", falseWords) => s.text("verify") != ""
	c.InsecureSkipVerify = s.isOneOf("insecure", trueWords) || s.isOneOf("verify", falseWords)
	key := "cacert"
	if s.text(key) == "" && !s.isOneOf("verify", trueWords) {
		key = "verify"
	}
	if c.InsecureSkipVerify || s.text(key) == "" {
		return c, nil
	}
	if c.RootCAs, err = readAuthorities(expandHome(s.text(key))); err != nil {
		form := map[string]string{"verify": "true, false or the path of trusted certificates"}[key]
		return nil, fmt.Errorf("%s must be %s: %w", key, cmp.Or(form, "the path of trusted certificates"), err)
	}
	return c, nil
}

// hashedName matches the files that OpenSSL reads in a folder of authorities.
var hashedName = regexp.MustCompile(`^[0-9a-f]{8}\.[0-9]+$`)

// readAuthorities reads a PEM file, or a folder that "openssl rehash" has prepared.
func readAuthorities(path string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return pool, pemfile.ReadCertificates(pool, path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return nil, err
	}
	found := false
	for _, e := range entries {
		// Such folders often have links to removed files. A skipped file only reduces the trust.
		if hashedName.MatchString(e.Name()) && pemfile.ReadCertificates(pool, filepath.Join(path, e.Name())) == nil {
			found = true
		}
	}
	if !found {
		return nil, fmt.Errorf("the folder %s has no certificates with the names that openssl rehash gives them", path)
	}
	return pool, nil
}
