package dial

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

const (
	lookupTimeout = 30 * time.Second // a silent name server costs 5 s for each search domain
	// After patience, the previous result replaces that of a running lookup. It is less than the 3 s after which a
	// database counts as silent. shortPatience applies if the previous lookup has exceeded patience.
	patience, shortPatience = 2 * time.Second, 300 * time.Millisecond
	addressLife, errorLife  = 24 * time.Hour, 30 * time.Second
	recheckInterval         = 5 * time.Second
	maxNames                = 1024
)

// names belongs to the process, like the resolver.
var names, _ = lru.New[string, *name](maxNames) // only a size below 1 fails

// name has the previous result for a host.
type name struct {
	host string

	mu      sync.Mutex
	ips     []string
	err     error
	expires time.Time // of ips or err
	failing time.Time // the start of the first lookup that has left ips unconfirmed; zero: none
	lasts   bool      // a later lookup has failed too
	wasSlow bool      // the previous lookup has exceeded patience
	began   time.Time
	running chan struct{} // closed at the end of the lookup; nil: none runs
}

// Lookup returns the addresses of a host, which the caller must not change. Each call asks the name servers, so a new
// address counts at once. If they are slow or fail, the previous result counts.
func Lookup(ctx context.Context, host string) ([]string, error) {
	if _, err := netip.ParseAddr(host); err == nil {
		return []string{host}, nil
	}
	n := &name{host: strings.ToLower(host)}
	if known, ok, _ := names.PeekOrAdd(n.host, n); ok {
		n = known
	}
	var late <-chan time.Time
	n.mu.Lock()
	done := n.startLocked()
	//mutate:false TestSlowLookupsDelayOnlyFirstConnection
	if time.Now().Before(n.expires) {
		late = time.After(n.patienceLocked() - time.Since(n.began))
	}
	n.mu.Unlock()
	select {
	case <-done:
	case <-late:
	case <-ctx.Done():
		return nil, &net.DNSError{UnwrapErr: ctx.Err(), Err: "no answer in time", Name: host, IsTimeout: true}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ips, n.err
}

func (n *name) patienceLocked() time.Duration {
	//mutate:true TestNewAddressCountsAtOnceWithFarNameServer
	if n.wasSlow {
		return shortPatience
	}
	return patience
}

// startLocked starts a lookup unless one runs. The lookup outlives its callers by at most lookupTimeout. Otherwise
// callers with short limits would never get a result.
func (n *name) startLocked() <-chan struct{} {
	if n.running == nil {
		n.running, n.began = make(chan struct{}), time.Now()
		go n.lookUp(net.DefaultResolver)
	}
	return n.running
}

func (n *name) lookUp(r *net.Resolver) {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	found, err := r.LookupIPAddr(ctx, n.host)
	// If the servers fail for the search domains, Go reports only that the bare name does not exist. A strict lookup
	// reports the failure. It can't come first, because it gives up at a broken domain that the name does not need.
	//mutate:false TestShortNameOutlastsFailureOfSearchDomain
	if isNotFound(err) && n.hasAddresses() {
		found, err = (&net.Resolver{PreferGo: r.PreferGo, Dial: r.Dial, StrictErrors: true}).LookupIPAddr(ctx, n.host)
	}
	var ips []string
	for _, ip := range found {
		ips = append(ips, ip.String())
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	switch now, isGone := time.Now(), isNotFound(err); {
	case err == nil:
		n.ips, n.err, n.failing, n.expires = ips, nil, time.Time{}, now.Add(addressLife)
	//mutate:replace TestAddressOutlastsOutageButNotItsRemoval !isGone => (!isGone || true)
	case n.ips != nil && now.Before(n.expires) && !isGone:
		n.failing = cmp.Or(n.failing, n.began)
	default:
		n.ips, n.err, n.failing, n.expires = nil, err, time.Time{}, now.Add(errorLife)
	}
	n.lasts = !n.failing.IsZero() && n.began.Sub(n.failing) >= recheckInterval
	n.wasSlow = time.Since(n.began) > patience
	close(n.running)
	n.running = nil
}

func isNotFound(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound
}

func (n *name) hasAddresses() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.ips != nil
}

// Unconfirmed returns the hosts whose lookups keep failing, so that connections use their previous addresses. It does
// not wait, but repeats failed lookups: an idle process must notice the repair too.
func Unconfirmed() (hosts []string) {
	for _, n := range names.Values() {
		n.mu.Lock()
		if !n.failing.IsZero() && time.Since(n.began) >= recheckInterval {
			n.startLocked()
		}
		if n.lasts {
			hosts = append(hosts, n.host)
		}
		n.mu.Unlock()
	}
	return hosts
}
