package ca

import (
	"crypto/x509"
	"fmt"
	"net/url"
	"strings"
)

const uriScheme = "glimpse"

// checkName allows only names that need no escaping in a URI.
func checkName(what, s string) error {
	if s == "" {
		return fmt.Errorf("a certificate needs a %s", what)
	}
	if len(s) > 63 || strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.") != "" ||
		strings.HasPrefix(s, ".") || strings.HasSuffix(s, ".") || strings.Contains(s, "..") {
		return fmt.Errorf("%s %q: use at most 63 letters, digits and - _ .", what, s)
	}
	return nil
}

func nodeURIs(label, node string) []*url.URL {
	return []*url.URL{{Scheme: uriScheme, Host: label, Path: "/node/" + node}}
}

// parseNodeURI returns the cluster label and the node id that a certificate names.
func parseNodeURI(c *x509.Certificate) (label, node string, err error) {
	found := 0
	for _, u := range c.URIs {
		if u.Scheme != uriScheme {
			continue
		}
		id, ok := strings.CutPrefix(u.Path, "/node/")
		//mutate:false TestCertificateOfAnotherToolNeedsChainUsageAndOneName
		if !ok || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
			return "", "", fmt.Errorf("the certificate's URI is not %s://LABEL/node/ID", uriScheme)
		}
		label, node = u.Host, id
		found++
	}
	//mutate:false TestCertificateOfAnotherToolNeedsChainUsageAndOneName
	if found != 1 {
		return "", "", fmt.Errorf("the certificate has %d URIs of the form %s://LABEL/node/ID, but needs exactly one", found, uriScheme)
	}
	return label, node, nil
}
