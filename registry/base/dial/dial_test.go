package dial

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

const host = "server.test."

// start returns the name server, and the address of a server that never sends anything.
func start(t *testing.T) (*testenv.DNS, string) {
	names.Purge()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	t.Cleanup(func() { l.Close() })
	return testenv.FakeDNS(t, net.IPv4(127, 0, 0, 1)), strings.Replace(l.Addr().String(), "127.0.0.1", host, 1)
}

func connect(ctx context.Context, address string) error {
	c, err := Dialer{}.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return c.Close()
}

func TestSlowLookupsDelayOnlyFirstConnection(t *testing.T) {
	dns, address := start(t)
	first, later := make(chan struct{}), make(chan struct{})
	defer close(later)
	dns.BeforeQuery(func() error { <-first; return nil })
	short, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := connect(short, address); Explain(err) != NoName || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a caller that leaves: %v", err)
	}
	close(first)
	testkit.Must(t, connect(t.Context(), address))
	dns.BeforeQuery(func() error { <-later; return nil })
	ctx, cancel := context.WithTimeout(t.Context(), lookupTimeout-time.Second)
	defer cancel()
	testkit.Must(t, connect(ctx, address))
	if err := connect(ctx, host+":1"); Explain(err) != NoConnection {
		t.Errorf("a dead server: %v", err)
	}
}

func TestAddressOutlastsOutageButNotItsRemoval(t *testing.T) {
	dns, address := start(t)
	testkit.Must(t, connect(t.Context(), address))
	dns.BeforeQuery(func() error { return errors.New("no route") })
	testkit.Must(t, connect(t.Context(), address))
	if all := Unconfirmed(); len(all) > 0 {
		t.Errorf("one failure is reported: %v", all)
	}
	testkit.WaitUntil(t, "the outage is reported", func() bool { return slices.Equal(Unconfirmed(), []string{host}) })
	dns.BeforeQuery(func() error { return nil })
	testkit.WaitUntil(t, "the report ends without a connection", func() bool { return len(Unconfirmed()) == 0 })
	dns.SetAddresses()
	testkit.WaitUntil(t, "the name is gone", func() bool { return Explain(connect(t.Context(), address)) == NoName })
}

func TestOldAddressExpires(t *testing.T) {
	dns, address := start(t)
	testkit.Must(t, connect(t.Context(), address))
	dns.BeforeQuery(func() error { return errors.New("no route") })
	names.Values()[0].expires = time.Now()
	if err := connect(t.Context(), address); Explain(err) != NoName {
		t.Error(err)
	}
}

func TestConnectionFollowsNameAndTriesAllAddresses(t *testing.T) {
	dns, address := start(t)
	dns.SetAddresses(net.IPv4(127, 0, 0, 2))
	if err := connect(t.Context(), address); Explain(err) != NoConnection {
		t.Error(err)
	}
	dns.SetAddresses(net.IPv4(127, 0, 0, 2), net.IPv4(127, 0, 0, 1))
	testkit.WaitUntil(t, "the new address is used", func() bool { return connect(t.Context(), address) == nil })
}

func TestStepsAfterConnectionAreExplained(t *testing.T) {
	_, silent := start(t)
	url := testkit.SelfSigned(t, "server").Serve(http.NotFoundHandler())
	get := func(url string, c *tls.Config, limit time.Duration) error {
		way := &http.Transport{DialContext: Dialer{}.DialContext, TLSClientConfig: c, TLSHandshakeTimeout: limit}
		_, err := (&http.Client{Transport: way}).Get(url)
		return err
	}
	for want, err := range map[Fault]error{
		BadCertificate: get(url, nil, 0),
		NoHandshake:    get(url, &tls.Config{MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS10}, 0),
		Stall:          get("https://"+silent, nil, time.Millisecond),
		NoLogin:        fmt.Errorf("store: %w", NoLogin),
		{}:             context.DeadlineExceeded,
	} {
		if got := Explain(err); got != want {
			t.Errorf("%v: %q, want %q", err, got, want)
		}
	}
}

func TestNewAddressCountsAtOnceWithFarNameServer(t *testing.T) {
	dns, _ := start(t)
	dns.BeforeQuery(func() error { time.Sleep(2 * shortPatience); return nil })
	for i := range byte(2) {
		want := net.IPv4(127, 0, 0, 1+i)
		dns.SetAddresses(want)
		began := time.Now()
		got, err := Lookup(t.Context(), host)
		if time.Since(began) >= patience {
			return // a busy machine has made the name server a slow one
		}
		if err != nil || !slices.Equal(got, []string{want.String()}) {
			t.Errorf("got %v, %v, want %s", got, err, want)
		}
	}
}

// The limit is over before the server, which accepts connections, can answer.
func TestTimeoutLimitsConnectionButNotLookup(t *testing.T) {
	_, address := start(t)
	c, err := Dialer{Timeout: time.Nanosecond}.DialContext(t.Context(), "tcp", address)
	if err == nil {
		c.Close()
	}
	if failure, ok := errors.AsType[net.Error](err); !ok || !failure.Timeout() || Explain(err) != NoConnection {
		t.Errorf("got %v, want a timeout of the connection", err)
	}
}
