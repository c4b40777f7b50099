package commands

import (
	"slices"
	"strings"
	"testing"

	"glimpse/bench/testenv"
)

// At the end of a tunnel, the address differs from the names in the node's certificate.
func TestServerNameReachesNodeAtAnotherAddress(t *testing.T) {
	cert, key := testenv.Certificate(t) // only for 127.0.0.1
	s := startTestNode(t, "listen.ops_tls.cert="+cert, "listen.ops_tls.key="+key, "listen.ops_tls.client_ca="+cert)
	ops := s.sets[slices.IndexFunc(s.sets, func(set string) bool { return strings.HasPrefix(set, "listen.ops=") })]
	at := strings.Replace(ops, "listen.ops=127.0.0.1", "localhost", 1)
	list := []string{"service", "list", "--at", at, "--cacert", cert, "--client-cert", cert, "--client-key", key}
	s.check(list, 1, "set --server-name")
	s.check(append(list, "--server-name", "other.example.org"), 1, "set --server-name")
	s.check(append(list, "--server-name", "127.0.0.1"), 0, "cache-reports")
}

func TestAtWithPortOfImageAPISaysSo(t *testing.T) {
	s := startTestNode(t)
	for _, command := range []string{"service list", "cluster status", "cache list", "cache verify", "top --once"} {
		s.check(append(strings.Fields(command), "--at", strings.TrimPrefix(s.url, "http://")), 1, "is an Image API; use the address in listen.ops")
	}
}
