package imageapi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
)

const (
	// connectTime is the shortest time in which a node must accept a connection while a user waits. The node's kernel
	// does that, so the load of the node does not matter. A far client waits for two round trips of the endpoint.
	connectTime = 200 * time.Millisecond
	// nextURLDelay is the time in which the preferred URL of a node must accept a connection before the next one is
	// tried.
	nextURLDelay = connectTime / 2
	// A health check has up to maxSamples requests, and the fastest one counts. None is added that would end after
	// sampleTime: a long round trip needs no precision.
	maxSamples, sampleTime = 3, 100 * time.Millisecond
)

var (
	errLate        = errors.New("no answer in time")
	errOtherServer = errors.New("another server than the listed node answers")
)

// healthCheck checks several nodes at once. It sends no token.
type healthCheck struct {
	*Session
	begin time.Time
	// patience ends the wait for the nodes that are not connected, and for other zones if foundNear is set.
	patience  context.Context
	foundNear atomic.Bool
}

// checkHealth completes the candidates that have no error. It returns the round trip of the endpoint, or 0.
func (s *Session) checkHealth(
	ctx context.Context, list []candidate, endpoint string, timeout time.Duration, hurries bool,
) (rtt time.Duration) {
	s.prepareNodeClient()
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errLate)
	defer cancel()
	patience, endPatience := context.WithCancel(ctx)
	defer endPatience()
	h := &healthCheck{Session: s, begin: time.Now(), patience: patience}
	var nodes sync.WaitGroup
	for i := range list {
		if list[i].err == nil {
			nodes.Go(func() { h.checkNode(ctx, &list[i]) })
		}
	}
	var err error
	if endpoint != "" {
		rtt, err = h.measure(ctx, endpoint, "") // a refusal shows the distance too
	}
	//mutate:false TestDroppedPacketsCostLittleTimeOnce
	if hurries {
		//mutate:replace TestFarClientKeepsItsNodes 2*rtt => 0
		limit := max(connectTime, 2*rtt+nextURLDelay)
		timer := time.AfterFunc(limit-time.Since(h.begin), endPatience)
		defer timer.Stop()
	}
	nodes.Wait()
	if err != nil {
		return 0
	}
	return rtt
}

// checkNode finds the URL under which a node proves itself.
func (h *healthCheck) checkNode(ctx context.Context, c *candidate) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	headStart, endHeadStart := context.WithCancel(ctx)
	defer endHeadStart()
	rtts, errs := make([]time.Duration, len(c.urls)), make([]error, len(c.urls))
	connected := make([]atomic.Bool, len(c.urls))
	var urls sync.WaitGroup
	for i, base := range c.urls {
		urls.Go(func() {
			_ = pause.For(headStart, time.Duration(i)*nextURLDelay)
			if i > 0 && connected[0].Load() {
				<-headStart.Done()
			}
			rtts[i], errs[i] = h.checkURL(ctx, c, base, &connected[i])
			if errs[i] == nil {
				cancel()
			}
			endHeadStart()
		})
	}
	urls.Wait()
	for i, err := range errs {
		if err == nil {
			c.URL, c.RTT = c.urls[i], rtts[i]
			h.foundNear.CompareAndSwap(false, c.SameZone)
			return
		}
		if errors.Is(err, errLate) {
			c.silent = time.Now()
		}
	}
	c.err = h.explain(c, errs[0])
}

func (h *healthCheck) checkURL(
	ctx context.Context, c *candidate, base string, connected *atomic.Bool,
) (time.Duration, error) {
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	isFar := !c.SameZone // the function below can still run after the check, when the caller changes c
	defer context.AfterFunc(h.patience, func() {
		if !connected.Load() || isFar && h.foundNear.Load() {
			cancel(errLate)
		}
	})()
	return h.measure(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		TLSHandshakeStart: func() { connected.Store(true) },
		GotConn:           func(httptrace.GotConnInfo) { connected.CompareAndSwap(false, !h.needsProxy(base)) },
	}), base, c.info.ID)
}

// measure returns the round trip to the node with this id. Only the endpoint has "", which accepts any id.
func (h *healthCheck) measure(ctx context.Context, base, id string) (rtt time.Duration, err error) {
	for i := range maxSamples {
		took, err := h.sample(ctx, base, id)
		switch {
		case err != nil && i > 0 && ctx.Err() != nil: // it has answered in time before
			return rtt, nil
		case err != nil:
			return took, err
		}
		if rtt = min(cmp.Or(rtt, took), took); time.Since(h.begin)+rtt > sampleTime {
			break
		}
	}
	return rtt, nil
}

// sample sends one health check. Its duration omits the opening of the connection, and is 0 without an answer.
func (h *healthCheck) sample(ctx context.Context, base, id string) (time.Duration, error) {
	var sent time.Time
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { sent = time.Now() }}
	ctx = httptrace.WithClientTrace(ctx, trace)
	resp, err := h.sendOnce(ctx, request{method: "GET", base: base, path: "/healthcheck"}, "")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, 4<<10))
	switch {
	//mutate:false TestListNodesSkipsNodesWithWrongID
	case id != "" && resp.Header.Get("X-Glimpse-Node") != id:
		err = errOtherServer
	case id != "" && resp.Header.Get("X-Glimpse-Aside") != "": // the list was too old
		err = &Error{Code: Unreachable, Msg: "the node at " + base + " has stepped aside", Status: resp.StatusCode}
	case resp.StatusCode != http.StatusOK:
		err = &Error{Code: Unreachable, Msg: "the node at " + base + " is out of service", Status: resp.StatusCode}
	}
	return max(time.Since(sent), 1), err
}

// explain returns the cause and the remedy for the failure of a node's preferred URL.
func (h *healthCheck) explain(c *candidate, err error) error {
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	const ifInside = "inside the cloud, open this port or correct cluster.advertise.api"
	switch base := c.urls[0]; {
	case StatusOf(err) != 0:
		return err
	case isUntrusted, errors.Is(err, ErrUntrusted):
		return fmt.Errorf("at %s, %w; add the CA of the nodes to the CA file of the login", base, errors.Unwrap(err))
	case h.usesTLS() && c.info.TLS == "":
		return fmt.Errorf("the service lists no TLS address for the node at %s; "+
			"the nodes need listen.tls with a certificate for their own address", c.info.API)
	case errors.Is(err, errOtherServer):
		return fmt.Errorf("%w at %s; correct cluster.advertise.api", errOtherServer, base)
	case errors.Is(err, errLate):
		return fmt.Errorf("%s does not answer in time; %s", base, ifInside)
	}
	return fmt.Errorf("%w; %s", err, ifInside)
}

// prepareNodeClient creates the client for all requests to listed nodes. It completes a handshake before it judges the
// certificate, because a node takes a failed handshake for the refusal of a redirected client.
func (s *Session) prepareNodeClient() {
	t := s.http.Transport.(*http.Transport).Clone()
	t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := t.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.TLSHandshakeStart != nil {
			trace.TLSHandshakeStart() // the transport would report it only afterwards
		}
		ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
		defer cancel()
		return shakeHands(ctx, conn, address, cmp.Or(t.TLSClientConfig, &tls.Config{MinVersion: tls.VersionTLS12}))
	}
	s.toNodes.CompareAndSwap(nil, &http.Client{Transport: t, CheckRedirect: s.http.CheckRedirect})
}

// shakeHands returns a connection to a trusted server, or closes conn.
func shakeHands(ctx context.Context, conn net.Conn, address string, trust *tls.Config) (net.Conn, error) {
	lenient := trust.Clone()
	lenient.ServerName, _, _ = net.SplitHostPort(address) // the connection has proved the address valid
	//mutate:delete TestUntrustedNodeGetsNeitherRequestNorAlert
	lenient.InsecureSkipVerify = true
	secure := tls.Client(conn, lenient)
	err := secure.HandshakeContext(ctx)
	//mutate:false TestUntrustedNodeGetsNeitherRequestNorAlert
	if err == nil && !trust.InsecureSkipVerify {
		err = verifyServer(new(secure.ConnectionState()), lenient.ServerName, trust.RootCAs)
	}
	if err != nil {
		secure.Close()
		return nil, err
	}
	return secure, nil
}
