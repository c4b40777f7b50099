package membership

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"glimpse/registry/base/ask"
	"glimpse/registry/base/dial"
	"glimpse/registry/base/pause"

	"github.com/cenkalti/backoff/v5"
)

const (
	// maxJoinInterval is the longest time between two attempts, before jitter. A partition
	// heals with the second attempt: in the first one, both sides only refute that their
	// nodes are dead.
	maxJoinInterval   = 8 * time.Second
	firstJoinInterval = 500 * time.Millisecond
	eagerAttempts     = 8               // about 20 seconds
	lookupTimeout     = 6 * time.Second // a slower lookup serves the next attempt
	maxParallelJoins  = 8
	lostAddressTTL    = 24 * time.Hour
	maxLostAddresses  = 512
)

// checkJoinAddress returns an error for a value that can't be an address.
func checkJoinAddress(address string) error {
	if host, _, err := splitAddress(strings.TrimPrefix(address, "dns:")); err != nil || host == "" {
		return fmt.Errorf("cluster.join: %q is not host:port or dns:name:port", address)
	}
	return nil
}

// splitAddress splits host:port.
func splitAddress(address string) (host string, port uint16, err error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, fmt.Errorf("%q is not host:port", address)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, fmt.Errorf("%q has no port number", address)
	}
	return host, uint16(n), nil
}

// resolveAddress returns the addresses of all IP addresses of a host.
func resolveAddress(ctx context.Context, address string) ([]string, error) {
	host, port, err := splitAddress(strings.TrimPrefix(address, "dns:"))
	if err != nil {
		return nil, err
	}
	ips, err := dial.Lookup(ctx, host)
	found := make([]string, 0, len(ips))
	for _, ip := range ips {
		if a, err := netip.ParseAddr(ip); err == nil {
			found = append(found, netip.AddrPortFrom(a.Unmap(), port).String())
		}
	}
	return found, err
}

// joinMissingNodes tries to reach nodes that are not members until ctx ends: those of
// Config.Join and Config.ListAddresses, and those that failed in the last day.
func (m *Members) joinMissingNodes(ctx context.Context) {
	wait := &backoff.ExponentialBackOff{
		InitialInterval: firstJoinInterval, RandomizationFactor: 0.5, Multiplier: 1.5, MaxInterval: maxJoinInterval,
	}
	wait.Reset()
	j := joiner{members: m}
	for {
		if found := j.joinOnce(ctx); found {
			wait.Reset()
		}
		select {
		case <-ctx.Done():
			return
		case <-m.lost:
			wait.Reset()
		case <-time.After(wait.NextBackOff()):
		}
	}
}

// joiner keeps the results of the previous attempt.
type joiner struct {
	members   *Members
	reached   map[string]bool // addresses that answered the previous attempt
	attempts  int             // since the start, or since an attempt has found a node
	lastError string          // "" after a successful attempt
}

// joinOnce tries some of the addresses that no member has. It reports whether an address
// answered that did not answer the previous attempt.
func (j *joiner) joinOnce(ctx context.Context) (found bool) {
	alive, lost := j.members.gossipAddresses()
	// One member that finds a missing node is enough, so the members of a large cluster take turns to read the list. But while
	// many nodes start, gossip can miss some of them.
	j.attempts++
	configured, errs := j.members.config.configuredAddresses(ctx, j.attempts <= eagerAttempts || pause.IsTurn(len(alive)))
	try := slices.Concat(sampleMissing(configured, alive), sampleMissing(lost, alive), j.members.liveStrangers(alive))
	reached := map[string]bool{}
	var mu sync.Mutex // guards reached and errs
	var wg sync.WaitGroup
	for _, a := range slices.Compact(slices.Sorted(slices.Values(try))) {
		wg.Go(func() {
			_, err := j.members.gossip.Join([]string{a})
			j.members.noteJoin(a, err)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				errs = append(errs, toSingleLine(err))
				return
			}
			reached[a] = true
		})
	}
	wg.Wait()
	for a := range reached {
		found = found || !j.reached[a]
	}
	if j.reached = reached; found {
		j.attempts = 0
	}
	// memberlist may lose a change of state that happens during the exchange, so this node
	// announces its state again.
	if len(reached) > 0 {
		if err := j.members.announceSelf(ctx); err != nil {
			errs = append(errs, err)
		}
	}
	if ctx.Err() == nil {
		j.logResult(ctx, len(alive) > 1 || len(reached) > 0, errors.Join(errs...))
	}
	return found
}

// toSingleLine removes the line breaks from an error of memberlist.
func toSingleLine(err error) error {
	return errors.New(strings.Join(strings.Fields(err.Error()), " "))
}

// logResult logs when this node is alone although it should find others, and when it has
// joined them.
func (j *joiner) logResult(ctx context.Context, joined bool, err error) {
	switch {
	case joined && j.lastError != "":
		j.lastError = ""
		j.members.log.InfoContext(ctx, "joined the cluster")
	case !joined && err != nil && j.lastError == "":
		j.lastError = err.Error()
		j.members.log.WarnContext(ctx, "this node is alone: no other node answers; if others run, compare cluster.label, trial and the gossip keys", "error", err)
	case err != nil:
		j.members.log.DebugContext(ctx, "could not join some nodes", "error", err)
	}
}

// configuredAddresses returns the addresses of Config.Join, and with withList those of Config.ListAddresses.
func (c Config) configuredAddresses(ctx context.Context, withList bool) (all []string, errs []error) {
	names := c.Join
	if c.ListAddresses != nil && withList {
		rows, err := c.ListAddresses(ctx)
		if err != nil {
			errs = append(errs, fmt.Errorf("reading the nodes from the database: %w", err))
		}
		names = append(rows, names...)
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	found, failed := ask.All(names, ask.AtOnce, func(name string) ([]string, error) { return resolveAddress(ctx, name) })
	return slices.Concat(found...), append(errs, errors.Join(failed...))
}

// sampleMissing returns a few random addresses that no member has.
func sampleMissing(all []string, alive map[string]bool) (some []string) {
	for _, i := range rand.Perm(len(all)) {
		if !alive[all[i]] && len(some) < maxParallelJoins {
			some = append(some, all[i])
		}
	}
	return some
}

// gossipAddresses returns the gossip addresses of the live members, including this one, and
// those of members that failed in the last day.
func (m *Members) gossipAddresses() (alive map[string]bool, lost []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	alive = map[string]bool{}
	for _, member := range m.instances {
		alive[member.gossip] = true
	}
	for a, n := range m.lostAddresses {
		if time.Since(n.At) > lostAddressTTL {
			delete(m.lostAddresses, a)
			continue
		}
		lost = append(lost, a)
	}
	return alive, lost
}
