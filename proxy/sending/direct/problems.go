package direct

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"glimpse/proxy/reports/tally"
	"glimpse/registry/base/advice"
	"glimpse/registry/base/ask"
)

// problemTime is the time for which a problem is shown without a further download. Another node may have got the repair.
const problemTime = time.Hour

// mistake is the reason of the last download from a network, if it is one of mistakes.
type mistake struct {
	problem advice.Advice
	at      time.Time
}

// count counts the result of a download. network is unknown if the proxy hides it. Without a reason, the download was redirected.
func (s *Service) count(d Download, network Network, why tally.Reason) {
	if network.Prefix.IsValid() && why == (tally.Reason{}) {
		s.redirects.Add(1)
	} else if network.Prefix.IsValid() {
		s.withoutTarget.Add(1)
	}
	seen, subject := d.Client, "downloads from "+network.Prefix.String()
	if network.Zone != "" {
		subject += " (zone " + network.Zone + ")"
	}
	if !network.Prefix.IsValid() && why != otherClient && why != otherNetwork {
		seen, subject = d.Proxy, "downloads through "+d.Proxy.String()
	}
	if why != (tally.Reason{}) && !d.Link {
		s.cfg.Tally.Skip(why, seen.String())
	}
	if why.Expected || d.Link {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mistakes, netip.Prefix{})
	delete(s.mistakes, network.Prefix)
	if slices.Contains(mistakes, why) {
		why.Advice.Cause = subject + " are not redirected, because " + why.Advice.Cause
		s.mistakes[network.Prefix] = mistake{why.Advice, time.Now()}
	}
}

// Withdrawal is a network for which this node is no target.
type Withdrawal struct {
	Network netip.Prefix
	Cause   string // unreachable or certificate
}

// Withdrawals returns the networks whose clients have not reached this node at their last try.
func (s *Service) Withdrawals() (all []Withdrawal) {
	s.eachCurrentPath(func(p *path) {
		w := Withdrawal{p.Network, "unreachable"}
		if p.doubts() > 0 {
			w.Cause = "certificate"
		}
		if (p.reach() < untried || p.Losses.All.isRecent()) && !slices.Contains(all, w) {
			all = append(all, w)
		}
	})
	return all
}

// Problems returns the faults that an operator must repair. Each cause is one sentence, which is the same on all nodes with this cause.
func (s *Service) Problems() (all []advice.Advice) {
	s.mu.Lock()
	for _, m := range s.mistakes {
		if time.Since(m.at) < problemTime {
			all = append(all, m.problem)
		}
	}
	s.mu.Unlock()
	s.eachCurrentPath(func(p *path) {
		all = append(all, p.problem(), p.Losses.problem(p.Network))
	})
	all = slices.DeleteFunc(all, func(a advice.Advice) bool { return a.Cause == "" })
	slices.SortFunc(all, func(a, b advice.Advice) int { return strings.Compare(a.String(), b.String()) })
	return slices.Compact(all)
}

func (p *path) problem() (a advice.Advice) {
	_, port, _ := net.SplitHostPort(p.Address)
	none := "the node gets no direct downloads from " + p.Network.String() + ", because "
	switch {
	case p.doubts() > 0:
		a.Cause = none + someOf(p.Refusers) + " did not trust its certificate"
		a.Remedy = "give listen.tls a certificate of another CA, or make the clients trust this CA, " + retryRemedy
	case p.reach() < untried && p.Reached:
		a.Cause = fmt.Sprintf("direct downloads from %s pause, because the node has answered them with errors",
			p.Network)
		a.Remedy = "repair what its access log shows"
	case p.reach() < untried:
		a.Cause = none + someOf(p.Paused) + " did not arrive"
		a.Remedy = "open its port " + port + " in the firewall, or correct cluster.advertise.api. " +
			"The node tries again by itself, and at once after glimpse cluster retry-direct"
	case len(p.Refusers) > 0:
		a.Cause = someOf(p.Refusers) + " gets no direct downloads, because it did not trust the certificate of the node"
		a.Remedy = "make the client trust the CA, " + retryRemedy
	}
	return a
}

// someOf names one of the clients, always the same one.
func someOf[V any](clients map[netip.Addr]V) string {
	if len(clients) == 0 {
		return "a client"
	}
	return "the client " + slices.MinFunc(slices.Collect(maps.Keys(clients)), netip.Addr.Compare).String()
}

// eachCurrentPath calls fn under the lock, without the paths of former listeners, issuers and networks.
func (s *Service) eachCurrentPath(fn func(*path)) {
	t := &s.target
	t.lock()
	none := len(t.paths) == 0
	t.mu.Unlock()
	if none {
		return
	}
	o := s.cfg.Offer()
	t.lock()
	defer t.mu.Unlock()
	for _, p := range t.paths {
		listens := p.Issuer == "" && p.Address == o.HTTP || p.Issuer == o.Issuer && (p.Address == o.HTTPS || p.doubts() > 0)
		configured := slices.ContainsFunc(s.cfg.Networks, func(n Network) bool { return n.Prefix == p.Network })
		if listens && (configured || time.Since(p.Used) < problemTime) {
			fn(p)
		}
	}
}

// Retry makes all nodes forget which clients did not arrive or have refused a certificate. It returns the ids of the nodes that
// did not answer.
func (s *Service) Retry(ctx context.Context) (silent []string) {
	nodes := s.cfg.Nodes()
	q := question{Key: strings.Repeat("0", keyLength), Retry: true}
	_, errs := ask.All(nodes, ask.AtOnce, func(n Node) (answer, error) { return s.ask(ctx, n.ID, q) })
	for i, n := range nodes {
		if errs[i] != nil {
			silent = append(silent, n.ID)
		}
	}
	return silent
}

func (s *Service) forgetFailures() {
	s.mu.Lock()
	clear(s.mistakes)
	s.mu.Unlock()
	t := &s.target
	t.lock()
	defer t.mu.Unlock()
	for _, p := range t.paths {
		p.forgetFailures()
	}
	for _, a := range t.announced {
		if a.missed {
			a.path = &path{} // only its repetition still counts
		}
	}
	t.markChanged()
}
