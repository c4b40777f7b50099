package direct

import (
	"net/netip"
	"slices"
	"time"
)

const (
	// freshTime is the time after an arrival in which a path takes any number of announcements.
	freshTime = 5 * time.Second
	// maxMissers clients in a row withdraw a path that others have reached. Fewer may be broken themselves.
	maxMissers = 3
	// maxClients limits the clients that a path remembers, for each kind of failure.
	maxClients = 4096
)

// path has the results of the downloads from one network to one listener of this node. target.mu guards it.
type path struct {
	Network netip.Prefix `json:"network"`
	Issuer  string       `json:"issuer,omitempty"` // "": plain HTTP
	Address string       `json:"address"`
	Used    time.Time    `json:"used"` // time of the last announcement

	Reached bool `json:"reached,omitempty"`
	// The failures since the last download that has worked.
	Missers  []netip.Addr `json:"missers,omitempty"`
	Refusals int          `json:"refusals,omitempty"` // of the certificate
	Pause    backoff      `json:"pause,omitzero"`

	Paused   map[netip.Addr]backoff `json:"paused,omitempty"`   // clients that did not arrive
	Refusers map[netip.Addr]bool    `json:"refusers,omitempty"` // clients that have refused the certificate

	Losses losses `json:"losses,omitzero"`

	lastArrival time.Time
}

// backoff is the pause after a miss, in which no client is sent the same way.
type backoff struct {
	Count int       `json:"count"`
	Since time.Time `json:"since"`
	// Cost is the time that the client has lost until its repetition. 0: no repetition has come.
	Cost time.Duration `json:"cost,omitempty"`
}

const (
	// A pause is costFactor times as long as the time that a try costs. A closed port costs Nova a second, and a firewall that
	// drops packets more than two minutes. A further miss doubles the pause.
	costFactor, minPause, maxFirstPause, maxDoublings = 10, 15 * time.Second, 30 * time.Minute, 5
	// A try without a repetition has failed a download, so these pauses grow much faster. The first one is long enough for the
	// repetition after a firewall.
	unknownPause, unknownGrowth, maxUnknownPause = 3 * time.Minute, 8, 24 * time.Hour
)

func (p backoff) lasts() bool {
	length := min(max(costFactor*p.Cost, minPause), maxFirstPause) << min(max(p.Count-1, 0), maxDoublings)
	//mutate:false TestMissWithoutRepetitionIsRarelyTriedAgain
	if p.Cost == 0 {
		length = unknownPause
		for range min(p.Count-1, maxDoublings) {
			length = min(unknownGrowth*length, maxUnknownPause)
		}
	}
	return p.Count > 0 && time.Since(p.Since) < length
}

// after returns the pause after the miss of an announcement of this time. Misses within a pause have the same cause.
func (p backoff) after(announced time.Time) backoff {
	if p.lasts() {
		return p
	}
	//mutate:replace TestUnreachableTargetIsTriedAtGrowingIntervals p.Count + 1 => 1
	return backoff{Count: p.Count + 1, Since: announced}
}

// withCost returns the pause after the repetition of an announcement of this time.
func (p backoff) withCost(announced time.Time) backoff {
	if p.Since.Equal(announced) {
		//mutate:replace TestFirewallThatDropsPacketsDelaysOneClientForEachNode time.Since(announced) => 0
		p.Cost = time.Since(announced) + 1
	}
	return p
}

func (p *path) isFresh() bool { return time.Since(p.lastArrival) < freshTime }

// doubts returns the number of refusals that keep the path withdrawn. They never expire, because each try could fail a boot.
func (p *path) doubts() int {
	//mutate:false TestRefusalSparesOtherClients
	if p.Reached {
		return 0
	}
	return p.Refusals
}

func (p *path) reach() reach {
	switch {
	//mutate:replace TestUnreachableTargetIsTriedAtGrowingIntervals p.Pause.lasts() || =>
	//mutate:replace TestCertificateIsTriedOnceMoreIfItsIssuerIsTrusted || p.doubts() > 1 =>
	case p.Pause.lasts() || p.doubts() > 1:
		return withdrawn
	case p.Reached:
		return reached
	//mutate:false TestRefusedCertificateCostsOneDownload
	case p.doubts() == 1:
		return doubted
	case p.Pause.Count > 0:
		return retryable
	}
	return untried
}

// succeed notes a download that has worked. It reports whether the path has learned something.
func (p *path) succeed(client netip.Addr) (changed bool) {
	_, paused := p.Paused[client]
	changed = !p.Reached || len(p.Missers) > 0 || paused || p.Refusers[client]
	p.Reached, p.Missers, p.Refusals, p.Pause = true, nil, 0, backoff{}
	delete(p.Paused, client)
	//mutate:delete TestOnlyTicketTakesRefusalBack
	delete(p.Refusers, client)
	return changed
}

// fail notes that the client of an announcement did not arrive, has refused the certificate, or got an error.
func (p *path) fail(a *announcement) {
	p.lastArrival = time.Time{}
	if len(p.Missers) < maxMissers && !slices.Contains(p.Missers, a.client) {
		p.Missers = append(p.Missers, a.client)
	}
	if a.refused {
		p.Refusals++
		//mutate:delete TestBrokenHypervisorFailsOnceAndWithdrawsNoTarget
		remember(&p.Refusers, a.client, true)
	} else {
		//mutate:delete TestHypervisorBehindFirewallWithdrawsNoTarget
		remember(&p.Paused, a.client, p.Paused[a.client].after(a.at))
	}
	if a.arrived { // an error says nothing against the network, and may end with an outage of the store
		p.Reached, p.Refusals = true, 0
	}
	//mutate:false TestBrokenHypervisorFailsOnceAndWithdrawsNoTarget
	//mutate:replace TestReachedTargetWithdrawsAfterMissesOfSeveralClients && len(p.Missers) < maxMissers =>
	if p.Reached && len(p.Missers) < maxMissers {
		return
	}
	if p.Reached && p.Refusals < maxMissers {
		p.Refusals = 0 // the certificate does not explain all misses
	}
	p.Reached = a.arrived
	if !a.refused || p.Refusals == 0 {
		p.Pause = p.Pause.after(a.at)
	}
}

// takeBackMiss notes that the client of a missed announcement has connected after all.
func (p *path) takeBackMiss(a *announcement) {
	p.Missers = slices.DeleteFunc(p.Missers, func(client netip.Addr) bool { return client == a.client })
	p.Pause = backoff{}
	delete(p.Paused, a.client)
}

// noteRepetition notes how long the client of a missed announcement has waited.
func (p *path) noteRepetition(a *announcement) {
	p.Pause = p.Pause.withCost(a.at)
	if paused, ok := p.Paused[a.client]; ok {
		p.Paused[a.client] = paused.withCost(a.at)
	}
}

// moveTo forgets the results that depend on the former address of the listener.
func (p *path) moveTo(address string) {
	//mutate:replace TestNewAddressKeepsRefusals p.doubts() => 0
	//mutate:replace TestNewAddressKeepsRefusals p.Refusers => nil
	*p = path{Network: p.Network, Issuer: p.Issuer, Address: address, Used: p.Used, Refusals: p.doubts(), Refusers: p.Refusers}
}

// forgetFailures makes the next client try the path.
func (p *path) forgetFailures() {
	*p = path{Network: p.Network, Issuer: p.Issuer, Address: p.Address, Used: p.Used, Reached: p.Reached}
}

// remember sets the value of a client. A full map forgets any other client.
func remember[V any](m *map[netip.Addr]V, client netip.Addr, value V) {
	if *m == nil {
		*m = map[netip.Addr]V{}
	}
	delete(*m, client)
	for other := range *m {
		if len(*m) < maxClients {
			break
		}
		delete(*m, other)
	}
	(*m)[client] = value
}
