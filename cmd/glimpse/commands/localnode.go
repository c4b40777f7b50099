package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/loopback"
)

const (
	// defaultAPI is listen.api of a node without a configuration.
	defaultAPI = "127.0.0.1:9292"
	// localNodeTimeout limits the wait for another program that listens there.
	localNodeTimeout = 10 * time.Second
)

// openSession logs in. If the user has set no login at all, it uses a node on this machine that needs none.
func (f apiFlags) openSession(ctx context.Context) (*imageapi.Session, error) {
	s, err := imageapi.Open(ctx, f.login())
	if !errors.Is(err, imageapi.ErrNoLogin) {
		return s, err
	}
	address, parseErr := netip.ParseAddrPort(cmp.Or(os.Getenv("GLIMPSE_LISTEN_API"), defaultAPI))
	//mutate:false TestCommandsWithoutLoginUseOnlyAnOpenLocalNode
	if parseErr != nil || !address.Addr().IsLoopback() {
		return nil, err
	}
	endpoint := "http://" + address.String()
	s, refusal := openLocalNode(ctx, endpoint)
	if refusal != nil {
		return nil, refusal
	}
	if s == nil {
		return nil, fmt.Errorf("%w. Or start a node on %s: glimpse serve", err, address)
	}
	f.printStatus("no login is set: using the node at %s", endpoint)
	return s, nil
}

// openLocalNode returns nil unless Glimpse answers without a token. So a forgotten login stays an error beside a Glance.
// The error is that of a node that refuses this account.
func openLocalNode(ctx context.Context, endpoint string) (*imageapi.Session, error) {
	s, err := imageapi.Open(ctx, imageapi.Login{Endpoint: endpoint})
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, localNodeTimeout)
		defer cancel()
		var isGlimpse bool
		if isGlimpse, err = s.ServesDisks(ctx, endpoint); isGlimpse {
			return s, nil
		}
		s.Close()
	}
	if err != nil && strings.Contains(err.Error(), loopback.Served) {
		return nil, err
	}
	return nil, nil // each other error means that there is no such node
}
