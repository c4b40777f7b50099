package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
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
	if s = openLocalNode(ctx, endpoint); s == nil {
		return nil, fmt.Errorf("%w. Or start a node on %s: glimpse serve", err, address)
	}
	f.printStatus("no login is set: using the node at %s", endpoint)
	return s, nil
}

// openLocalNode returns nil unless Glimpse answers without a token. So a forgotten login stays an error beside a Glance.
func openLocalNode(ctx context.Context, endpoint string) *imageapi.Session {
	s, err := imageapi.Open(ctx, imageapi.Login{Endpoint: endpoint})
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, localNodeTimeout)
	defer cancel()
	if isGlimpse, _ := s.ServesDisks(ctx, endpoint); !isGlimpse { // each error means that there is no such node
		s.Close()
		return nil
	}
	return s
}
