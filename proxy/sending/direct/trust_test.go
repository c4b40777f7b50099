package direct

import (
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

// announcementOf returns the question that announces a download with TLS.
func announcementOf(d Download) question {
	return question{Key: d.Client.String(), Network: everybody[0].Prefix, Client: d.Client, Announce: true, TLS: true, Repeats: true}
}

// standingFor returns what the node knows about a client and the listener with TLS.
func (n *testNode) standingFor(d Download) standing {
	return n.answer(question{Network: everybody[0].Prefix, Client: d.Client}).TLS
}

// refusedBy redirects a client that refuses the certificate.
func (n *testNode) refusedBy(d Download) {
	n.answer(announcementOf(d))
	n.HandshakeFailed(d.Client, true)
}

func TestHandshakeCountsOnlyForAwaitedClient(t *testing.T) {
	d, other := nova(), nova().Client
	for name, c := range map[string]struct {
		plain, link, arrived, want bool
		after                      time.Duration
		from                       netip.Addr
	}{
		"awaited":                 {from: d.Client, want: true},
		"other address":           {from: other, want: true},
		"late":                    {from: d.Client, after: handshakeTime - 1, want: true},
		"too late":                {from: d.Client, after: handshakeTime},
		"sent to plain HTTP":      {from: d.Client, plain: true},
		"arrived":                 {from: d.Client, arrived: true},
		"link":                    {from: d.Client, link: true, want: true},
		"link with other address": {from: other, link: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			q, nodes := announcementOf(d), newNodes(2).nodes
			q.TLS, q.Link = !c.plain, c.link
			for _, n := range nodes {
				if ticket := n.answer(q).Ticket; c.arrived {
					n.Arrive(ticket)
				}
			}
			time.Sleep(c.after)
			nodes[0].HandshakeFailed(c.from, true)
			a := nodes[0].answer(q)
			refused, lost := a.TLS.Refuses || a.Plain.Refuses, nodes[1].HandshakeLost(c.from, time.Now())
			if refused != c.want || lost != c.want {
				t.Errorf("%s: a refusal counts: %v; a loss counts: %v", name, refused, lost)
			}
		})
	}
}

func TestRefusalCountsAtOnceAndOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], nova()
		n.refusedBy(d)
		n.HandshakeFailed(d.Client, true)
		lost := n.HandshakeLost(d.Client, time.Now())
		if got := n.standingFor(d); lost || got != (standing{Reach: doubted, Doubts: 1, Refuses: true}) {
			t.Errorf("%+v, lost %v", got, lost)
		}
	})
}

func TestRefusalSparesOtherClients(t *testing.T) {
	bystander, refuser := nova(), nova()
	// The node knows the refuser by its address, or as the only client that is still on its way.
	for address, pause := range map[netip.Addr]time.Duration{refuser.Client: 0, nova().Client: travelTime} {
		synctest.Test(t, func(t *testing.T) {
			n := newNodes(1).nodes[0]
			n.Arrive(n.answer(announcementOf(nova())).Ticket)(true)
			n.answer(announcementOf(bystander))
			time.Sleep(pause)
			n.answer(announcementOf(refuser))
			n.HandshakeFailed(address, true)
			b, r := n.standingFor(bystander), n.standingFor(refuser)
			if b != (standing{Reach: reached, Missed: pause > 0, Busy: pause == 0}) || !r.Refuses {
				t.Errorf("after %s: bystander %+v, refuser %+v", pause, b, r)
			}
		})
	}
}

func TestTargetChecksAnnouncementAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d, careful := newNodes(1).nodes[0], nova(), announcementOf(nova())
		n.refusedBy(d)
		if n.answer(announcementOf(d)).Ticket != "" {
			t.Error("the node takes a client that has refused the certificate")
		}
		if careful.Needs = untried; n.answer(careful).Ticket != "" {
			t.Error("the node takes a client that must not try a doubted certificate")
		}
		if n.offer.HTTPS = ""; n.answer(announcementOf(nova())).Ticket != "" {
			t.Error("the node takes a client without a usable certificate")
		}
	})
}

func TestNewAddressKeepsRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], nova()
		n.refusedBy(d)
		n.answer(announcementOf(nova())) // this miss depends on the address
		time.Sleep(travelTime)
		n.offer.HTTPS = "n0:8443"
		if got := n.standingFor(d); got != (standing{Reach: doubted, Doubts: 1, Refuses: true}) {
			t.Errorf("got %+v", got)
		}
	})
}

func TestOnlyTicketTakesRefusalBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], nova()
		ticket := n.answer(announcementOf(d)).Ticket
		n.HandshakeFailed(d.Client, true)
		for _, given := range []string{"", "wrong", ticket} {
			n.Arrive(given)(true)
			if got := n.standingFor(d); got.Refuses == (given == ticket) {
				t.Errorf("after the ticket %q: %+v", given, got)
			}
		}
	})
}

func TestPreviewShowsTrustOfEachTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, d := newNodes(4), nova()
		c.warmUp(t)
		c.nodes[1].refusedBy(d)
		c.nodes[2].offer.Issuer = "other"
		c.nodes[2].refusedBy(nova())
		c.nodes[3].offer.HTTPS = ""
		got := c.nodes[0].Preview(t.Context(), d).Targets
		for i, want := range []PreviewTarget{
			{ID: "n0", Endpoint: "https://n0:443"},
			{ID: "n1", Endpoint: "https://n1:443", Paused: true},
			{ID: "n2", Endpoint: "https://n2:443", Paused: true},
		} {
			if got[i] != want {
				t.Errorf("got %+v, want %+v", got[i], want)
			}
		}
		if o := got[3].Obstacle; o == nil || o.Reason != unusableCertificate.Name {
			t.Errorf("without a usable certificate: %+v", got[3])
		}
	})
}

func TestOnlyTrustedProxyNamesClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, d := newNodes(1).nodes[0], nova()
		d.ProxyIsTrusted = false
		if got, p := n.choose(t, d), n.Preview(t.Context(), d); got != "" || len(p.Targets) > 0 || p.Obstacle == nil {
			t.Errorf("redirect to %q, preview %+v", got, p)
		}
	})
}
