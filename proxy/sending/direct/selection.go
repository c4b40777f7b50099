package direct

import (
	"cmp"
	"slices"

	"glimpse/proxy/reports/tally"
)

// maxMissed targets end the redirects of a client. Nova makes four attempts.
const maxMissed = 3

// selectTargets returns the nodes to which the client can be sent without a risk that it could avoid. The reason is for the case
// that none takes the download. With mayWait, a busy target counts, because the next round can wait for it.
func (s *Service) selectTargets(all []*candidate, d Download, network Network, mayWait bool) ([]*candidate, tally.Reason) {
	//mutate:false TestRepetitionIsServed
	if isRepetition(all) {
		return nil, notArrived
	}
	for _, c := range all {
		c.tls, c.why = s.selectListener(c, d, network)
	}
	targets := slices.DeleteFunc(slices.Clone(all), (*candidate).isExcluded)
	e := collectEvidence(targets)
	for _, c := range targets {
		c.needs = e.needs(c, Repeats(d.UserAgent) && !d.Link)
		switch st := c.standing(); {
		//mutate:replace TestBrokenHypervisorFailsOnceAndWithdrawsNoTarget e.issuers[c.issuer()].refused => st.Refuses
		case e.issuers[c.issuer()].refused, st.Reach < c.needs && e.issuers[c.issuer()].doubts > 0:
			c.why = certificateRefused
		//mutate:replace TestFourthAttemptIsServedBehindSharedAddress , e.missed >= maxMissed =>
		case st.Missed, st.Reach < c.needs, e.missed >= maxMissed:
			c.why = notArrived
		case st.Busy && !mayWait:
			c.why = noTarget
		}
	}
	return slices.DeleteFunc(targets, (*candidate).isExcluded), mainReason(all)
}

func isRepetition(all []*candidate) bool {
	return slices.ContainsFunc(all, func(c *candidate) bool { return c.answer.Repetition > 0 })
}

func (c *candidate) isExcluded() bool { return c.why != tally.Reason{} }

func (c *candidate) standing() standing {
	if c.tls {
		return c.answer.TLS
	}
	return c.answer.Plain
}

func (c *candidate) issuer() string {
	if c.tls {
		return c.answer.Issuer
	}
	return ""
}

// selectListener reports whether the client gets the node's listener with TLS, or why it gets none. A client of plain HTTP keeps
// its scheme if possible, because it may not trust the certificate.
func (s *Service) selectListener(c *candidate, d Download, network Network) (tls bool, why tally.Reason) {
	//mutate:true TestTokenReachesOnlySafeTargets
	onSameMachine := c.Local && d.Client.IsLoopback() && d.Proxy.IsLoopback()
	o := c.answer
	hasPlain, hasTLS := canConnect(o.HTTP, onSameMachine), canConnect(o.HTTPS, onSameMachine)
	//mutate:replace TestTokenReachesOnlySafeTargets d.Scheme, network.Scheme => network.Scheme, d.Scheme
	switch scheme := cmp.Or(d.Scheme, network.Scheme); {
	//mutate:replace TestTokenReachesOnlySafeTargets o.Auth != s.cfg.Auth => false
	case o.Auth != s.cfg.Auth:
		return false, noTarget
	//mutate:replace TestTokenReachesOnlySafeTargets scheme == HTTP && => scheme != HTTPS &&
	case scheme == HTTP && hasPlain:
		return false, tally.Reason{}
	//mutate:replace TestTokenReachesOnlySafeTargets o.Trusted => true
	case hasTLS && (scheme == HTTPS || network.Scheme == HTTPS || o.Trusted):
		return true, tally.Reason{}
	case scheme != HTTP && o.Issuer != "" && o.HTTPS == "" && (scheme == HTTPS || !hasPlain):
		return false, unusableCertificate
	case !hasPlain && !hasTLS, scheme == HTTPS && o.HTTPS != "":
		return false, noAddress
	case scheme == HTTPS:
		return false, noTLS
	case scheme == HTTP:
		return false, onlyTLS
	}
	return false, unknownScheme
}

// evidence sums up the answers of all targets about a client and its network.
type evidence struct {
	missed     int  // targets that this client has missed
	anyReached bool // the network has reached a target
	issuers    map[string]issuerEvidence
}

type issuerEvidence struct {
	trusted bool // the network has reached a target with this issuer
	refused bool // by this client
	doubts  int
}

func collectEvidence(targets []*candidate) evidence {
	e := evidence{issuers: map[string]issuerEvidence{}}
	for _, c := range targets {
		st, i := c.standing(), e.issuers[c.issuer()]
		if st.Missed {
			e.missed++
		}
		e.anyReached = e.anyReached || st.Reach == reached
		e.issuers[c.issuer()] = issuerEvidence{i.trusted || st.Reach == reached, i.refused || st.Refuses, i.doubts + st.Doubts}
	}
	return e
}

// needs returns the lowest reach of a target to which the client is sent. A client takes the risk of a try only if its repetition
// would save it, or if nobody else has shown a way.
func (e evidence) needs(c *candidate, repeats bool) reach {
	switch i := e.issuers[c.issuer()]; {
	//mutate:replace TestClientsThatDoNotRepeatGetOnlyReachedTargets !repeats && e.anyReached => false
	//mutate:replace TestUntrustedIssuerOfAllNodesCostsTwoDownloads !i.trusted && i.doubts > 1 => false
	case !repeats && e.anyReached, !i.trusted && i.doubts > 1:
		return reached
	//mutate:replace TestClientsThatDoNotRepeatGetOnlyReachedTargets !repeats => false
	case !repeats, e.missed > 0:
		return untried
	//mutate:false TestCertificateIsTriedOnceMoreIfItsIssuerIsTrusted
	case i.trusted:
		return doubted
	}
	return retryable
}

// mainReason returns the most frequent reason of the candidates. noTarget says the least, so any other reason wins.
func mainReason(all []*candidate) tally.Reason {
	main, counts := noTarget, map[tally.Reason]int{}
	for _, c := range all {
		if c.isExcluded() && c.why != noTarget {
			if counts[c.why]++; counts[c.why] > counts[main] {
				main = c.why
			}
		}
	}
	return main
}
