// Package dial connects to the servers that the operator has named, and explains why a connection fails.
//
// Only the first connection to a name waits long for slow name servers, so the limits for dead servers can stay short.
// The URLs of users must not come to Dialer: httpread.Guard checks each address that it dials for them.
// Transport moves HTTP connections to the new address of a name, and dials with the dialer of its template.
package dial

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"glimpse/registry/base/pause"

	"golang.org/x/sys/unix"
)

// nextAddressDelay is the time after which the next address of a name competes with the earlier ones.
const nextAddressDelay = 300 * time.Millisecond

// Dialer has the time limits for one kind of server. 0 means no limit.
type Dialer struct {
	Timeout time.Duration // for the connection, without the lookup of the name
	// AckTimeout is the time in which the server's kernel must acknowledge data. It ends connections through a failed
	// network early, but not those to a slow server.
	AckTimeout time.Duration
}

// DialContext has the signature of http.Transport.DialContext.
func (d Dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if network != "tcp" || err != nil || host == "" {
		return (&net.Dialer{Timeout: d.Timeout}).DialContext(ctx, network, address)
	}
	ips, err := Lookup(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Err: err}
	}
	one := net.Dialer{Control: d.setAckTimeout}
	//mutate:false TestTimeoutLimitsConnectionButNotLookup
	if d.Timeout > 0 {
		one.Deadline = time.Now().Add(d.Timeout)
	}
	var connected atomic.Bool
	var attempts []func(context.Context) (net.Conn, error)
	for _, ip := range ips {
		attempts = append(attempts, func(ctx context.Context) (net.Conn, error) {
			c, err := one.DialContext(ctx, network, net.JoinHostPort(ip, port))
			if err == nil && connected.Swap(true) {
				return nil, cmp.Or(c.Close(), net.ErrClosed)
			}
			return c, err
		})
	}
	delay := min(nextAddressDelay, cmp.Or(d.Timeout, time.Minute)/time.Duration(len(ips)+1)) // all get their turn
	return pause.FirstAnswer(ctx, delay, attempts, func(error) bool { return false })
}

func (d Dialer) setAckTimeout(_, _ string, c syscall.RawConn) (err error) {
	if d.AckTimeout == 0 {
		return nil
	}
	failed := c.Control(func(fd uintptr) {
		err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(d.AckTimeout.Milliseconds()))
	})
	return cmp.Or(failed, err)
}
