package engine

import (
	"bytes"
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/go-sql-driver/mysql"
)

const (
	// helloTimeout limits the wait for the server's first answer in the handshake of TLS. A second attempt must begin before
	// serverMonitor gives the server up.
	helloTimeout = 2 * time.Second
	// plainTime is the time without TLS after a failed handshake. Each one is a line in the server's log, and counts towards
	// its max_connect_errors.
	plainTime = time.Minute

	badHandshake = 1043
	proxyTLSFail = 2026
)

// optionalTLS connects with TLS if that works, and otherwise without. It is for URLs that say nothing about TLS. Like Glance, it
// does not check the certificate, so it only protects against a listener. The driver's tls=preferred is not enough: it fails with
// a server that offers only obsolete versions or ciphers.
//
// After one handshake has succeeded, a failed one is an outage, and never a reason for clear text. A server that offers
// no TLS is always accepted, because one address can lead to several servers.
type optionalTLS struct {
	driver.Connector // without TLS
	config           *mysql.Config
	hadTLS           *atomic.Bool
	plainUntil       atomic.Pointer[time.Time]
}

func (c *optionalTLS) Connect(ctx context.Context) (driver.Conn, error) {
	if until := c.plainUntil.Load(); until != nil && time.Now().Before(*until) && !c.hadTLS.Load() {
		conn, err := c.Connector.Connect(ctx)
		if err != nil { // the server may demand TLS now
			c.plainUntil.Store(nil)
		}
		return conn, err
	}
	conn, began, err := c.connectWithTLS(ctx)
	if err == nil && began {
		c.hadTLS.Store(true)
	}
	//mutate:false TestLostHandshakesNeverEndTLS
	if c.hadTLS.Load() {
		return conn, err
	}
	_, answered := errors.AsType[*mysql.MySQLError](err) // a second login with a wrong password could lock the account
	if err == nil || !began || ctx.Err() != nil || answered && !hasNumber(err, badHandshake, proxyTLSFail) {
		return conn, err
	}
	conn, plainErr := c.Connector.Connect(ctx)
	if plainErr != nil {
		return nil, fmt.Errorf("%w (the attempt with TLS: %s)", plainErr, err.Error())
	}
	c.plainUntil.Store(new(time.Now().Add(plainTime)))
	return conn, nil
}

// connectWithTLS also reports whether a handshake of TLS has begun. If the server offers none, the connection is plain.
func (c *optionalTLS) connectWithTLS(ctx context.Context) (conn driver.Conn, began bool, err error) {
	hello := helloConn{isPatient: c.hadTLS.Load()}
	config := c.config.Clone()
	config.TLS, config.AllowFallbackToPlaintext = &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, true
	config.DialFunc = func(ctx context.Context, network, addr string) (_ net.Conn, err error) {
		hello.Conn, err = c.config.DialFunc(ctx, network, addr)
		return &hello, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, false, errURL
	}
	conn, err = connector.Connect(ctx)
	return conn, hello.began, err
}

// helloConn notices the start of a handshake of TLS, and limits the wait for the answer. Some proxies forward the server's offer
// of TLS, but then drop the packets of the handshake.
type helloConn struct {
	net.Conn
	isPatient    bool // no attempt without TLS follows, so a busy server gets the usual time
	writes       int
	began, waits bool
}

func (c *helloConn) Write(p []byte) (int, error) {
	// The first message asks for TLS. The second one is then a record of the type handshake.
	if c.writes++; c.writes == 2 && bytes.HasPrefix(p, []byte{22, 3}) {
		if c.began, c.waits = true, !c.isPatient; c.waits {
			if err := c.SetReadDeadline(time.Now().Add(helloTimeout)); err != nil {
				return 0, err
			}
		}
	}
	return c.Conn.Write(p)
}

func (c *helloConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.waits && err == nil {
		c.waits, err = false, c.SetReadDeadline(time.Time{})
	}
	return n, err
}

// SyscallConn allows the driver to detect a closed idle connection.
func (c *helloConn) SyscallConn() (syscall.RawConn, error) {
	return c.Conn.(syscall.Conn).SyscallConn()
}
