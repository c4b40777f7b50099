package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"glimpse/cluster/placement"
	"glimpse/registry/base/bounded"
)

// ExchangeMembers sends a list of nodes to a node, and returns the node's own list.
func (p *Client) ExchangeMembers(ctx context.Context, n placement.Node, book []byte) ([]byte, error) {
	at := p.peerFor(n)
	return at.exchange(ctx, at.calls, func(x *exchange) ([]byte, error) { return x.callPlain(PathMembers, Message{MemberList: book}) })
}

// callPlain sends a request that is answered without frames.
func (x *exchange) callPlain(path string, m Message) ([]byte, error) {
	defer x.stall.stop()
	body, err := x.peer.sendRequest(x.exchangeCtx, x.stall, path, m)
	if err != nil {
		return nil, err
	}
	x.body, x.frameStart = body, time.Now()
	b, err := bounded.ReadAll((*progressReader)(x), MaxMemberList)
	if errors.Is(err, bounded.ErrTooLarge) {
		err = fmt.Errorf("%w: a member list larger than %d bytes", ErrProtocol, MaxMemberList)
	}
	return b, err
}

// OpenConn opens a connection and makes the node use it for another purpose, which path
// names.
func (p *Client) OpenConn(ctx context.Context, n placement.Node, path string, m Message) (net.Conn, error) {
	at := p.peerFor(n)
	m.From, m.To = p.cfg.Self, addressee(n.ID, path, p.cfg.Trial)
	body, err := m.Encode()
	if err != nil {
		return nil, err
	}
	c, err := at.dial(ctx, "", "")
	if err != nil {
		return nil, at.unreachable("%v", err)
	}
	// The timeout comes first, so that it never replaces the deadline of a cancelled call.
	_ = c.SetDeadline(time.Now().Add(p.cfg.ConnectTimeout))
	end := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	r, err := upgradeConn(ctx, c, path, body)
	if !end() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		c.Close()
		return nil, at.unreachable("%v", err)
	}
	_ = c.SetDeadline(time.Time{})
	return &bufferedConn{c, r}, nil
}

// upgradeConn sends the upgrade request, and returns a reader for the data after the answer.
func upgradeConn(ctx context.Context, c net.Conn, path string, body []byte) (*bufio.Reader, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://peer"+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Connection", "Upgrade")
	req.Header.Set("Upgrade", "glimpse")
	if err := req.Write(c); err != nil {
		return nil, err
	}
	r := bufio.NewReader(c)
	resp, err := http.ReadResponse(r, req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close() // empty after a successful upgrade
	if resp.StatusCode != http.StatusSwitchingProtocols {
		why, _ := io.ReadAll(io.LimitReader(resp.Body, 200))
		return nil, fmt.Errorf("status %d: %q", resp.StatusCode, bytes.TrimSpace(why))
	}
	return r, nil
}

// bufferedConn is a connection with its first bytes already in a buffer.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (s *bufferedConn) Read(b []byte) (int, error) { return s.r.Read(b) }
