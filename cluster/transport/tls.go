package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"syscall"

	"glimpse/registry/base/dial"
)

// handshakeTLS returns the encrypted connection. If the other side is not the expected node,
// it closes conn and returns an error.
func (at *peer) handshakeTLS(ctx context.Context, conn net.Conn) (net.Conn, error) {
	c := tls.Client(conn, at.client.cfg.Identity.ClientConfig(at.id))
	if err := c.HandshakeContext(ctx); err != nil {
		conn.Close()
		if errors.Is(context.Cause(ctx), errStalled) {
			at.noteStep(dial.Stall)
		}
		if ctx.Err() != nil {
			return nil, connectError{err}
		}
		if !errors.Is(err, io.EOF) && !errors.As(err, new(syscall.Errno)) { // these come from a node that stops
			at.noteStep(noHandshake)
		}
		return nil, handshakeError{err}
	}
	return c, nil
}
