package direct

import (
	"slices"

	"glimpse/proxy/reports/tally"
	"glimpse/registry/base/advice"
)

const (
	retryRemedy = "then run glimpse cluster retry-direct"
	// The condition comes first, because a terminal can cut the end of a line.
	plainRemedy = "only if these clients use http:// (otherwise their tokens travel unencrypted), " +
		"add scheme: http to their entry of api.direct_downloads"
)

// Direct downloads are not meant for these downloads.
var (
	otherClient = newExpected("other_client", "the program is not known to follow redirects",
		"if it does, name it in api.direct_clients")
	otherNetwork = newExpected("other_network", "the client is in no network of api.direct_downloads",
		"add its network if it reaches the nodes")
	notProxied = newExpected(NotProxied, "the request names no other client",
		"if it comes from a load balancer, that needs mode http, X-Forwarded-For and an entry in log.trusted_proxies")
)

func newExpected(name, cause, remedy string) tally.Reason {
	r := newReason(name, cause, remedy)
	r.Expected = true
	return r
}

func newReason(name, cause, remedy string) tally.Reason {
	a := advice.Advice{Cause: cause, Remedy: remedy}
	return tally.Reason{Name: name, Remedy: a.String(), Advice: a}
}

// Mistakes of the configuration. They don't end by themselves, so the first download proves them.
var (
	untrustedProxy = newReason("untrusted_proxy", "log.trusted_proxies lacks the load balancer",
		"add the address from which it connects to the nodes, "+
			"which is usually not its virtual address")
	noForwardedFor = newReason("no_forwarded_for", "the load balancer does not name the client",
		"let it add X-Forwarded-For (HAProxy: mode http and option forwardfor)")
	trustedHeaders = newReason("trusted_headers", "with auth.mode trusted-headers, only the proxy may send requests",
		"use keystone, or remove api.direct_downloads")
	unknownZone = newReason("unknown_zone", "no node has the zone of the entry in api.direct_downloads",
		"compare it with node.zone, or start the nodes of this zone")
	unknownScheme = newReason("unknown_scheme", "the scheme of the clients is unknown",
		"let the load balancer set X-Forwarded-Proto. Or, "+plainRemedy)
	noTLS = newReason("no_tls", "the clients use TLS, which only the load balancer has",
		"set listen.tls on the nodes")
	unusableCertificate = newReason("unusable_certificate", "clients can't use listen.tls",
		"it needs no client_ca, and a server certificate that is valid now and for the address "+
			"of the node. If the certificate has only a name, write this name into cluster.advertise.api")
	onlyTLS = newReason("only_tls", "the clients use plain HTTP, and the nodes offer them only TLS",
		"if the clients trust the CA of the nodes, "+
			"add scheme: https to their entry of api.direct_downloads")
	noAddress = newReason("no_address", "the nodes know no address that clients reach",
		"set cluster.advertise.api, and listen on that address. "+
			"A node on 127.0.0.1 behind a proxy, such as Kolla's glance_tls_proxy, can't get direct downloads")

	mistakes = []tally.Reason{
		untrustedProxy, noForwardedFor, trustedHeaders, unknownZone, unknownScheme, noTLS, unusableCertificate, onlyTLS, noAddress,
	}
)

// The targets report these causes themselves.
var (
	notArrived = newReason("not_arrived", "redirected clients did not arrive, lost data, or got errors",
		"open the ports of the nodes for them in the firewall, or correct cluster.advertise.api or the MTU; "+
			"the status names the nodes")
	certificateRefused = newReason("certificate_refused", "redirected clients have refused the certificate of a node",
		"use a CA that they trust, "+retryRemedy)
	noTarget = newReason(NoTarget, "no node of the zone can take the download",
		"check that the nodes are ready, with this version and the same auth.mode")
)

// NewTally returns a tally with all reasons of this package.
func NewTally() *tally.Tally {
	return tally.New(slices.Concat(
		[]tally.Reason{otherClient, otherNetwork, notProxied}, mistakes, []tally.Reason{notArrived, certificateRefused, noTarget})...)
}
