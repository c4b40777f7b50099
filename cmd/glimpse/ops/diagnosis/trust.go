package diagnosis

import (
	"cmp"
	"crypto/sha256"
	"os"
	"slices"

	"glimpse/cmd/glimpse/config"
)

// systemCAs are the files in which distributions keep their CAs. Go reads the first one that exists.
var systemCAs = []string{
	"/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
}

// StartFiles has the digests of the CAs and client certificates that a node reads only at its start, by their paths.
type StartFiles map[string][sha256.Size]byte

// ReadStartFiles must run before the node reads these files.
func ReadStartFiles(c config.Config) StartFiles {
	all, files := StartFiles{}, CertificateFiles(c)
	for _, path := range systemCAs {
		files[path] = cmp.Or(os.Getenv("SSL_CERT_FILE"), path)
	}
	for key, path := range files {
		if text, err := os.ReadFile(path); err == nil && !(Expiry{Key: key}).IsReloaded() {
			all[path] = sha256.Sum256(text)
		}
	}
	return all
}

// Changed returns the files that need a restart. Those of the system also change with each update of their package.
func (f StartFiles) Changed() (own, system []string) {
	for path, digest := range f {
		switch text, err := os.ReadFile(path); {
		case err != nil, sha256.Sum256(text) == digest: // a restart does not help with a missing file
		case slices.Contains(systemCAs, path):
			system = append(system, path)
		default:
			own = append(own, path)
		}
	}
	slices.Sort(own)
	return own, system
}
