package direct

import (
	"crypto/rand"
	"encoding/hex"
	"net/netip"
	"slices"
	"sync"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// travelTime is the time in which an announced client must arrive. A later arrival takes the miss back.
	travelTime = time.Second
	// handshakeTime is the time after an announcement in which a failed handshake can be that of its client.
	handshakeTime = 10 * time.Second
	// avoidTime is the time for which a download avoids a target that it has missed. A client needs two minutes to give up a
	// connection that a firewall drops.
	avoidTime = 3 * time.Minute
	// announcementTime is the time for which a download that has not arrived waits for its repetition.
	announcementTime = 15 * time.Minute

	maxAnnouncements, maxPaths = 10_000, 1024
)

// target is this node as the target of redirects.
type target struct {
	changed chan struct{} // has a value while the file lacks a change of paths

	mu        sync.Mutex
	paths     []*path
	announced []*announcement // without the downloads that have worked; the oldest first
}

// announcement is a download that was redirected to this node. target.mu guards the fields that change.
type announcement struct {
	ticket, key string
	image       string
	client      netip.Addr
	path        *path
	at          time.Time
	waited      time.Duration // see question.Waited
	link        bool          // the client may come at any time, or never
	repeats     bool          // the client asks again after a reset

	arrived bool
	missed  bool // also after an error of this node
	refused bool // a handshake has failed while the client was on its way
	served  bool // a node has served the repetition
}

func (a *announcement) isOnItsWay() bool { return !a.arrived && !a.missed && !a.link }

func (t *target) markChanged() {
	pause.Wake(t.changed)
}

// lock takes t.mu, and notes the clients that should have arrived by now.
func (t *target) lock() {
	t.mu.Lock()
	for _, a := range t.announced {
		if a.isOnItsWay() && time.Since(a.at) >= travelTime {
			t.miss(a)
		}
	}
	for len(t.announced) > 0 && time.Since(t.announced[0].at) > announcementTime {
		t.announced = t.announced[1:]
	}
}

func (t *target) miss(a *announcement) {
	a.missed = true
	a.path.fail(a)
	t.markChanged()
}

// answer adds the results of earlier redirects to the offer of this node, and takes an announcement if it can.
func (t *target) answer(r answer, q question) answer {
	t.lock()
	defer t.mu.Unlock()
	plain, tls := t.findPath(q.Network, "", r.HTTP), t.findPath(q.Network, r.Issuer, r.HTTPS)
	r.Plain, r.TLS = t.standing(plain, q), t.standing(tls, q)
	for _, a := range t.announced {
		if !a.missed && (a.arrived || time.Since(a.at) < travelTime) {
			r.Load++
			r.First = r.First && a.image != q.Image
		}
		// An earlier announcement with this key belongs to another client with this address if it arrives, and else to this one.
		//mutate:false TestRepetitionIsServed
		if a.isOnItsWay() && a.key == q.Key && time.Since(a.at) >= q.Age {
			r.Pending = true
		}
	}
	//mutate:delete TestSlowNodeGetsItsShareOfFirstStorm
	r.Measures = r.Measures && r.Load > 0
	if !q.Announce {
		if !q.Link && t.takeRepetition(q.Key) {
			r.Repetition = 1
		}
		return r
	}
	p, s := plain, r.Plain
	if q.TLS {
		p, s = tls, r.TLS
	}
	switch {
	case !q.areMetBy(r):
		r.Declined = true
	//mutate:false TestSlowNodeGetsItsShareOfFirstStorm
	case r.Measures: // a redirected client can't leave a slow node
	//mutate:replace TestRefusedCertificateCostsOneDownload s.Busy && !q.Link => false
	//mutate:replace TestTargetChecksAnnouncementAgain p.Address == "", =>
	//mutate:replace TestTargetChecksAnnouncementAgain s.Reach < q.Needs, =>
	//mutate:replace TestTargetChecksAnnouncementAgain , s.Refuses =>
	case p.Address == "", s.Busy && !q.Link, s.Reach < q.Needs, s.Missed, s.Refuses: // the offer is no longer true
	default:
		r.Ticket = t.announce(p, q)
	}
	return r
}

// findPath returns the path to a listener. A new path is not in t.paths before its first announcement.
func (t *target) findPath(network netip.Prefix, issuer, address string) *path {
	//mutate:replace TestWithdrawnTargetReturnsWithAnotherIssuer && p.Issuer == issuer => && (p.Issuer == "") == (issuer == "")
	i := slices.IndexFunc(t.paths, func(p *path) bool { return p.Network == network && p.Issuer == issuer })
	if i < 0 || address == "" {
		return &path{Network: network, Issuer: issuer, Address: address}
	}
	if t.paths[i].Address != address {
		//mutate:delete TestNewAddressKeepsRefusals
		t.paths[i].moveTo(address)
		t.markChanged()
	}
	return t.paths[i]
}

func (t *target) standing(p *path, q question) standing {
	s := standing{Reach: p.reach(), Doubts: p.doubts(), Missed: p.Paused[q.Client].lasts(), Refuses: p.Refusers[q.Client]}
	for _, a := range t.announced {
		if a.path == p {
			s.Busy = s.Busy || a.isOnItsWay() && !p.isFresh()
			//mutate:delete TestFirewallThatDropsPacketsDelaysOneClientForEachNode
			s.Missed = s.Missed || a.missed && !a.refused && a.key == q.Key && time.Since(a.at) < avoidTime
		}
	}
	return p.Losses.restrict(s, q.Client)
}

// takeRepetition reports whether a download with the key has failed. Each failure counts once, so that other clients with the
// same address are still redirected.
func (t *target) takeRepetition(key string) bool {
	i := slices.IndexFunc(t.announced, func(a *announcement) bool { return a.key == key && a.missed && !a.served && !a.refused })
	if i < 0 {
		return false
	}
	a := t.announced[i]
	//mutate:delete TestClientsWithOneAddressSpreadBesideClosedPort
	a.served = true
	a.path.noteRepetition(a)
	t.markChanged()
	return true
}

func (t *target) announce(p *path, q question) (ticket string) {
	p.Used = time.Now()
	//mutate:delete TestLostDataWithdrawsTargetUntilDataArrives
	p.Losses.noteTry(q.Client)
	if !slices.Contains(t.paths, p) {
		slices.SortFunc(t.paths, func(a, b *path) int { return b.Used.Compare(a.Used) })
		t.paths = append(t.paths[:min(len(t.paths), maxPaths-1)], p)
	}
	var random [keyLength / 2]byte
	rand.Read(random[:]) // only the client knows the ticket, so nobody else can arrive or fail in its name
	a := &announcement{
		ticket: hex.EncodeToString(random[:]), key: q.Key, client: q.Client, path: p, at: p.Used, link: q.Link,
		repeats: q.Repeats, image: q.Image, waited: q.Waited,
	}
	t.add(a)
	return a.ticket
}

func (t *target) add(a *announcement) {
	t.announced = append(t.announced[max(0, len(t.announced)+1-maxAnnouncements):], a)
}

func (t *target) remove(a *announcement) {
	t.announced = slices.DeleteFunc(t.announced, func(other *announcement) bool { return other == a })
}

// Arrive notes that a redirected client has reached this node. Call it before any check that can wait, and call answered with the
// result. The download counts as load until then. answered returns nil after an error, and for an unknown ticket.
func (s *Service) Arrive(ticket string) (answered func(ok bool) Delivery) {
	t := &s.target
	t.lock()
	defer t.mu.Unlock()
	//mutate:replace TestOnlyTicketTakesRefusalBack a.ticket == ticket => true
	i := slices.IndexFunc(t.announced, func(a *announcement) bool { return a.ticket == ticket && !a.arrived })
	if i < 0 {
		return func(bool) Delivery { return nil }
	}
	a := t.announced[i]
	a.arrived, a.missed, a.refused, a.path.lastArrival = true, false, false, time.Now()
	return func(ok bool) Delivery {
		t.end(a, ok)
		if !ok {
			return nil
		}
		return s.deliveryOf(a)
	}
}

// Waited returns the time for which a client has waited for its redirect. It is 0 for a link, for an unknown ticket,
// and after the answer.
func (s *Service) Waited(ticket string) time.Duration {
	t := &s.target
	t.lock()
	defer t.mu.Unlock()
	for _, a := range t.announced {
		if a.ticket == ticket && !a.link {
			return a.waited
		}
	}
	return 0
}

func (t *target) end(a *announcement, ok bool) {
	t.lock()
	defer t.mu.Unlock()
	//mutate:false TestTargetThatAnswersWithErrorsPauses
	if !ok && !a.link { // a link may just have expired
		t.miss(a)
		return
	}
	t.remove(a)
	if a.path.succeed(a.client) {
		t.markChanged()
	}
}

// HandshakeFailed notes that a TLS client has given up. With an alert, it has said so; health checks just close their connection.
// An arrival takes a wrong guess back.
func (s *Service) HandshakeFailed(from netip.Addr, alert bool) {
	t := &s.target
	t.lock()
	defer t.mu.Unlock()
	var own, all []*announcement
	for _, a := range t.announced {
		//mutate:replace TestHandshakeCountsOnlyForAwaitedClient a.path.Issuer != "" => true
		//mutate:replace TestHandshakeCountsOnlyForAwaitedClient !a.arrived => true
		//mutate:replace TestHandshakeCountsOnlyForAwaitedClient time.Since(a.at) < handshakeTime => true
		//mutate:replace TestRefusalCountsAtOnceAndOnlyOnce !a.refused => true
		if a.path.Issuer != "" && !a.arrived && !a.refused && time.Since(a.at) < handshakeTime {
			if a.client == from {
				own = append(own, a)
			} else if !a.link {
				all = append(all, a)
			}
		}
	}
	//mutate:replace TestHealthCheckIsNoRefusal && alert =>
	//mutate:false TestRefusedCertificateCostsOneDownload
	//mutate:replace TestRefusalSparesOtherClients len(own) == 0 => true
	if len(own) == 0 && alert { // a client can have another address here than at the load balancer
		own = all
	}
	//mutate:false TestRefusalSparesOtherClients
	if slices.ContainsFunc(own, (*announcement).isOnItsWay) { // the others have missed for another reason
		own = slices.DeleteFunc(own, func(a *announcement) bool { return !a.isOnItsWay() })
	}
	for _, a := range own {
		a.refused = true
		//mutate:false TestRefusalCountsAtOnceAndOnlyOnce
		if len(own) == 1 || !a.isOnItsWay() { // among several, those that arrive in time were not meant
			t.miss(a)
		}
	}
}
