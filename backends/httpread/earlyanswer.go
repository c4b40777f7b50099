package httpread

import (
	"context"
	"errors"
	"net"
	"syscall"
)

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// KeepEarlyAnswers returns a dialer with which the answer to a refused upload arrives.
func KeepEarlyAnswers(dial dialFunc) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		c, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return uploadConn{c}, nil
	}
}

// uploadConn is a connection for requests with a body. Some servers, such as uWSGI, refuse an upload and close the
// connection without reading its body. After a failed Write, net/http would close the connection too, and lose the
// response that has already arrived. So Write drops the rest of the body. Read returns the response or the error.
type uploadConn struct{ net.Conn }

// NetConn returns the wrapped connection, like tls.Conn.NetConn.
func (c uploadConn) NetConn() net.Conn { return c.Conn }

func (c uploadConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	//mutate:false proxy/api.TestRefusedUploadGetsResponseOfUWSGI
	if errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET) {
		return len(p), nil
	}
	return n, err
}
