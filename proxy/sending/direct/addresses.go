package direct

import (
	"context"
	"maps"
	"net/netip"
	"strings"
	"sync"
	"time"

	"glimpse/proxy/reports/tally"
)

const (
	// A node is asked again for its TLS address after addressAge. Its last answer is forgotten after addressMemory.
	addressAge, addressMemory = 2 * time.Second, time.Hour
	// A list waits for new answers only for addressWait, because far and dead nodes must not delay it. Without any
	// earlier answer from the caller's zone, it waits longer: the caller would otherwise send all data through the load
	// balancer.
	addressWait, firstAddressWait = 50 * time.Millisecond, time.Second
	// An answer that is older than trustedAge counts like none: its node may have stepped aside since.
	trustedAge = 10 * time.Second
	// maxLookups limits the questions that wait for their start.
	maxLookups = 1024
)

// tlsAddress is the last answer of a node about its TLS listener. Service.mu guards the fields.
type tlsAddress struct {
	node     string
	address  string
	isAside  bool
	isSilent bool          // the last question got no answer
	answered time.Time     // zero before the first question has ended
	asking   chan struct{} // is closed at the end of the running question; nil without one
}

// NetworkOf returns the entry of api.direct_downloads for a client that a trusted proxy names.
func (s *Service) NetworkOf(d Download) (_ Network, ok bool) {
	d.Link = true // each program counts
	network, why := s.findNetwork(d)
	return network, why == tally.Reason{}
}

// TLSAddresses returns the address to which a download with TLS would be redirected, by the id of each node that has
// one. zone is that of the caller. It needs a running LookUpAddresses.
func (s *Service) TLSAddresses(ctx context.Context, nodes []Node, zone string) map[string]string {
	s.mu.Lock()
	maps.DeleteFunc(s.addresses, func(_ string, a *tlsAddress) bool {
		return a.asking == nil && time.Since(a.answered) > addressMemory
	})
	s.mu.Unlock()
	usual, cancel := context.WithTimeout(ctx, addressWait)
	defer cancel()
	first, cancel := context.WithTimeout(ctx, firstAddressWait)
	defer cancel()
	limits := map[<-chan struct{}]<-chan struct{}{}
	for _, n := range nodes {
		if done, isFirst := s.refreshAddress(n.ID); isFirst && n.Zone == zone {
			limits[done] = first.Done()
		} else {
			limits[done] = usual.Done()
		}
	}
	delete(limits, nil)
	for done, limit := range limits {
		select {
		case <-done:
		case <-limit:
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	found := map[string]string{}
	for _, n := range nodes {
		if a := s.addresses[n.ID]; a != nil && a.address != "" {
			found[n.ID] = a.address
		}
	}
	return found
}

// IsAside reports whether a node has stepped aside. For another node, the last answer to TLSAddresses counts.
func (s *Service) IsAside(id string) bool {
	if id == s.cfg.Self {
		return s.cfg.IsAside != nil && s.cfg.IsAside()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.addresses[id] != nil && s.addresses[id].isAside
}

// refreshAddress starts a question unless the last answer is recent. done is nil if no question runs.
func (s *Service) refreshAddress(id string) (done <-chan struct{}, isFirst bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.addresses[id] == nil {
		s.addresses[id] = &tlsAddress{node: id}
	}
	a := s.addresses[id]
	if a.asking == nil && time.Since(a.answered) > addressAge {
		select {
		case s.lookups <- a:
			a.asking = make(chan struct{})
		default:
		}
	}
	return a.asking, !a.isSilent && time.Since(a.answered) > trustedAge
}

// LookUpAddresses asks the nodes for TLSAddresses until ctx ends. An answer that is too late for one list serves the
// next.
func (s *Service) LookUpAddresses(ctx context.Context) {
	var asking sync.WaitGroup
	defer asking.Wait()
	for {
		select {
		case a := <-s.lookups:
			asking.Go(func() { s.lookUp(ctx, a) })
		case <-ctx.Done():
			return
		}
	}
}

func (s *Service) lookUp(ctx context.Context, a *tlsAddress) {
	// No download has this key or this network, so the question changes nothing that the node has learned.
	nobody := netip.IPv4Unspecified()
	q := question{Key: strings.Repeat("0", keyLength), Network: netip.PrefixFrom(nobody, 32), Client: nobody}
	offer, err := s.ask(ctx, a.node, q)
	//mutate:false TestListGetsOnlyTLSAddressesOfPossibleTargets
	if err != nil || offer.Auth != s.cfg.Auth {
		offer.HTTPS = ""
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	close(a.asking)
	a.isAside, a.isSilent = offer.Aside, err != nil
	a.address, a.answered, a.asking = offer.HTTPS, time.Now(), nil
}
