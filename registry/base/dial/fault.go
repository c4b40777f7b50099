package dial

import (
	"cmp"
	"crypto/tls"
	"errors"
	"net"
	"strings"
)

// Fault is the step at which the use of a server fails. Its texts are fixed, so they contain neither addresses nor
// secrets. A driver wraps a Fault of its own for a refused login, or for an answer of its server.
type Fault struct {
	Cause  string // continues a sentence after "because"; "": the step is not known
	Remedy string // "": the usual remedy for this server
}

func (f Fault) Error() string { return f.Cause }

// Refine adds the step to the texts of a problem.
func (f Fault) Refine(cause, remedy string) (string, string) {
	if f.Cause != "" {
		cause += ", because " + f.Cause
	}
	return cause, cmp.Or(f.Remedy, remedy)
}

// The faults that all kinds of servers have.
var (
	NoName = Fault{
		"the lookup of the server's name fails in DNS",
		"check the name, and the name servers in /etc/resolv.conf on the node",
	}
	NoConnection = Fault{Cause: "no connection can be opened"}
	Stall        = Fault{
		"connections open and then stall",
		"check whether the network loses large packets (MTU), and whether the other side hangs",
	}
	BadCertificate = Fault{
		"the node does not trust the server's certificate",
		"give the server a valid certificate for its name, or add a new CA to the node's CA file and restart the node",
	}
	NoHandshake = Fault{"the server refuses the TLS handshake", "check the client certificate and the versions of TLS"}
	NoLogin     = Fault{"the server refuses the credentials", "correct the login, and reload the node"}
)

// Explain returns the step at which an error has happened, or the zero value.
func Explain(err error) (f Fault) {
	switch op, _ := errors.AsType[*net.OpError](err); {
	case err == nil, errors.As(err, &f):
	case errors.As(err, new(*net.DNSError)):
		return NoName
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return BadCertificate
	case op != nil && op.Op == "remote error":
		return NoHandshake
	case op != nil && (op.Op == "dial" || op.Op == "proxyconnect"):
		return NoConnection
	case strings.HasSuffix(err.Error(), "TLS handshake timeout"): // net/http exports no type for it
		return Stall
	}
	return f
}

// IsNews reports whether an error needs another remedy than the previous one, so that the log must have it too.
func IsNews(previous, err error) bool {
	return Explain(err).Remedy != "" && Explain(err) != Explain(previous)
}
