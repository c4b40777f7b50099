package engine

import (
	"context"
	"crypto/tls"
	"database/sql/driver"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/registry"

	"github.com/go-sql-driver/mysql"
)

var (
	errWrongPassword = &mysql.MySQLError{Number: 1045, SQLState: [5]byte([]byte(wrongCredentials))}
	errLockedAccount = &mysql.MySQLError{Number: 4151}
	errCertificate   = &tls.CertificateVerificationError{Err: errors.New("expired")}
	errClosedPort    = &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
)

// loginFunc is a server that answers each login with the function's result.
type loginFunc func() error

func (f loginFunc) Connect(context.Context) (driver.Conn, error) { return nil, f() }
func (loginFunc) Driver() driver.Driver                          { return nil }

func TestEachFailureToConnectIsAnOutage(t *testing.T) {
	for cause, isAbsent := range map[error]bool{
		errWrongPassword: false, errLockedAccount: false, errCertificate: false,
		mysql.ErrUnknownPlugin: false, mysql.ErrNoTLS: false,
		&mysql.MySQLError{Number: 60000}:                         false,
		&net.OpError{Op: "remote error", Err: tls.AlertError(0)}: false,

		errClosedPort: true, mysql.ErrInvalidConn: true,
		&mysql.MySQLError{Number: 1040}: true, // too many connections
		&mysql.MySQLError{Number: 1053}: true, // shutdown
		&mysql.MySQLError{Number: 2003}: true, // a proxy without a server
	} {
		_, err := pausingConnector{loginFunc(func() error { return cause }), new(loginPause)}.Connect(t.Context())
		err = (&Pool{Dialect: mysqlDialect{}}).Wrap(t.Context(), "get", err)
		if !errors.As(err, new(*registry.DatabaseOutage)) || !errors.Is(err, cause) || IsAbsent(err) != isAbsent {
			t.Errorf("%v: %v, want an outage with IsAbsent %t", cause, err, isAbsent)
		}
	}
}

func TestCancelledLoginDelaysNoOther(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	c := pausingConnector{loginFunc(ctx.Err), new(loginPause)}
	if _, err := c.Connect(ctx); !errors.Is(err, context.Canceled) || errors.As(err, new(connectError)) {
		t.Errorf("the cancelled login: %#v", err)
	}
	c.Connector = loginFunc(func() error { return nil })
	if _, err := c.Connect(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestRefusedLoginsPause(t *testing.T) {
	for name, c := range map[string]struct {
		cause error
		nodes int
		want  []int // the seconds of the first logins
	}{
		"wrong password":        {errWrongPassword, 1, []int{0, 5, 30, 90, 150}},
		"password of a cluster": {errWrongPassword, 3, []int{0, 5, 30, 210, 390}},
		"certificate":           {errCertificate, 3, []int{0, 5, 30, 90, 150}},
		"locked account":        {errLockedAccount, 3, []int{0, 5, 10, 15, 20}},
		"no server":             {errClosedPort, 3, []int{0, 1, 2, 3, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var got []int
				start := time.Now()
				server := loginFunc(func() error { got = append(got, int(time.Since(start).Seconds())); return c.cause })
				connector := pausingConnector{server, &loginPause{nodes: func() int { return c.nodes }}}
				for ; len(got) < len(c.want); time.Sleep(time.Second) {
					if _, err := connector.Connect(t.Context()); !errors.Is(err, c.cause) {
						t.Fatal(err)
					}
				}
				if !slices.Equal(got, c.want) {
					t.Errorf("logins at %v, want %v", got, c.want)
				}
			})
		})
	}
}

func TestOnlyOneLoginFollowsThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logins atomic.Int32
		var answer error = errWrongPassword
		c := pausingConnector{loginFunc(func() error {
			logins.Add(1)
			time.Sleep(time.Second)
			return answer
		}), new(loginPause)}
		expect := func(what string, after time.Duration, want int32) {
			time.Sleep(after)
			var requests sync.WaitGroup
			for range 8 {
				requests.Go(func() { _, _ = c.Connect(t.Context()) })
			}
			requests.Wait()
			if got := logins.Swap(0); got != want {
				t.Errorf("%s: %d logins, want %d", what, got, want)
			}
		}
		expect("before the first refusal", 0, 8)
		expect("during the pause", 0, 0)
		expect("eight refusals count as one", 5*time.Second, 1)
		answer = nil
		expect("after the repair", 25*time.Second, 1)
		expect("after a success", 0, 8)
		answer = errWrongPassword
		expect("the next fault", 0, 8)
		expect("the pause is short again", 5*time.Second, 1)
	})
}
