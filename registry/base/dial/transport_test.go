package dial

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
)

func TestAddressGoesAfterMoveButNotInRotation(t *testing.T) {
	const never = time.Hour
	// The connection has the address 0. Each function returns the addresses in the answer with the given number.
	for name, c := range map[string]struct {
		answer func(n int) []int
		want   time.Duration
	}{
		"no change":             {func(int) []int { return []int{0} }, never},
		"a further address":     {func(int) []int { return []int{1, 0} }, never},
		"one of eight in turns": {func(n int) []int { return []int{n % 8} }, never},
		"a cached rotation":     {func(n int) []int { return []int{n / 12 % 4} }, never},
		"a large service":       {func(n int) []int { return []int{n % 150} }, never},
		"a move":                {func(int) []int { return []int{1} }, 70 * time.Second},
		"a move to a rotation":  {func(n int) []int { return []int{1 + n%3} }, 80 * time.Second},
		"a move to many":        {func(n int) []int { return []int{1 + n%150} }, 905 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}) }
			began := time.Now()
			s := server{seen: map[netip.Addr]time.Time{}, connections: []connection{{nil, address(0), began}}}
			for n, hasMoved := 0, false; !hasMoved && time.Since(began) < never; n++ {
				time.Sleep(recheckInterval)
				var ips []netip.Addr
				for _, i := range c.answer(n) {
					ips = append(ips, netip.AddrFrom16(address(i).As16()))
				}
				hasMoved = s.noteAnswer(ips, settleTime)
			}
			if got := time.Since(began); got != c.want {
				t.Errorf("%s: the address has gone after %v, want %v", name, got, c.want)
			}
		})
	}
}

// startMovingServer answers on two addresses with the same port. Each answer has both ends of its connection.
// The answer for /long ends when the test closes finish.
func startMovingServer(t *testing.T, finish <-chan struct{}) (url string) {
	_, port, _ := net.SplitHostPort(testenv.FreeAddress(t))
	for _, ip := range []string{"127.0.0.1", "127.0.0.2"} {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		testkit.Must(t, err)
		answer := func(w http.ResponseWriter, r *http.Request) {
			io.WriteString(w, ip+" "+r.Proto+" "+r.RemoteAddr)
			if r.URL.Path == "/long" {
				w.(http.Flusher).Flush()
				select {
				case <-finish:
				case <-t.Context().Done():
				}
			}
		}
		s := &httptest.Server{Listener: l, EnableHTTP2: true, Config: &http.Server{Handler: http.HandlerFunc(answer)}}
		s.TLS = &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
		s.StartTLS()
		t.Cleanup(s.Close)
	}
	return "https://" + net.JoinHostPort(host, port)
}

func TestBusyConnectionEndsOnlyWithItsAddress(t *testing.T) {
	for _, version := range []int{1, 2} {
		dns, _ := start(t)
		finish := make(chan struct{})
		url := startMovingServer(t, finish)
		way := NewTransport(&http.Transport{
			DialContext: Dialer{}.DialContext, ForceAttemptHTTP2: version == 2,
			TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
		})
		way.interval, way.settleTime = 0, 0
		open := func(path string) io.ReadCloser {
			resp, err := (&http.Client{Transport: way}).Get(url + path)
			testkit.Must(t, err)
			return resp.Body
		}
		read := func(body io.ReadCloser) string {
			defer body.Close()
			text, err := io.ReadAll(body)
			testkit.Must(t, err)
			return string(text)
		}
		long, first := open("/long"), read(open("/"))
		keepsConnection := func(situation string) {
			for answered, last := 0, (time.Time{}); answered < 5; {
				if got := read(open("/")); got != first {
					t.Fatalf("%s: got %s after %s", situation, got, first)
				}
				way.mu.Lock()
				if way.pool != nil && way.pool.servers[host].asked != last {
					answered, last = answered+1, way.pool.servers[host].asked
				}
				way.mu.Unlock()
			}
		}
		keepsConnection("no change")
		dns.BeforeQuery(func() error { return errors.New("no route") })
		keepsConnection("an outage of DNS")
		dns.SetAddresses(net.IPv4(127, 0, 0, 2))
		dns.BeforeQuery(func() error { return nil })
		testkit.WaitUntil(t, "requests reach the new address", func() bool {
			return strings.HasPrefix(read(open("/")), "127.0.0.2 HTTP/"+strconv.Itoa(version))
		})
		close(finish)
		read(long)
		way.CloseIdleConnections()
	}
}

func TestNamesWithoutConnectionsAreForgotten(t *testing.T) {
	start(t)
	url := startMovingServer(t, nil)
	way := NewTransport(&http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}})
	way.interval = 0
	defer way.CloseIdleConnections()
	namesAfter := func(url string) int {
		resp, err := (&http.Client{Transport: way}).Head(url)
		testkit.Must(t, err)
		resp.Body.Close()
		way.mu.Lock()
		defer way.mu.Unlock()
		return len(way.pool.servers)
	}
	if n := namesAfter(url); n != 1 {
		t.Fatalf("%d names, want 1", n)
	}
	testkit.WaitUntil(t, "the name is forgotten", func() bool {
		way.CloseIdleConnections()
		return namesAfter(strings.Replace(url, host, "127.0.0.1", 1)) == 0
	})
}
