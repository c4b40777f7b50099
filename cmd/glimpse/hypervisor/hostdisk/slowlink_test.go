package hostdisk_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"

	"golang.org/x/time/rate"
)

// A host boots over a link of 10 or 1 Mbit/s. Its requests share the link, so each of them is slow.
func TestBlocksCrossSlowLinkOnce(t *testing.T) {
	content := newContent(400)
	for _, blockTime := range []time.Duration{52 * time.Millisecond, 524 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			source, link := newSource(content), make(chan struct{}, 1)
			source.Each = func(uint32) error {
				link <- struct{}{}
				time.Sleep(blockTime)
				<-link
				return nil
			}
			order := bootOrder(400)
			testkit.Must(t, source.SaveReadOrder(t.Context(), hostdisk.Image{ID: imageID}, order))
			s, d := openDisk(t, t.TempDir(), source)
			for _, b := range order {
				checkRead(t, d, content, int(b)*block, block)
			}
			total, repeated := 0, 0
			for _, n := range countRequested(source) {
				total += n
				repeated += n - 1
			}
			if repeated > total/50 {
				t.Errorf("%v for each block: %d of %d were requested again", blockTime, repeated, total)
			}
			testkit.Must(t, s.Close())
		})
	}
}

// network connects a host with nodes over a link of 1 Mbit/s.
type network struct {
	mu    sync.Mutex
	nodes map[string]chan net.Conn
	open  map[string][]net.Conn
	link  *rate.Limiter
}

func newNetwork() *network {
	return &network{nodes: map[string]chan net.Conn{}, open: map[string][]net.Conn{}, link: rate.NewLimiter(125_000, block)}
}

func (n *network) start(t *testing.T, address string, h http.Handler) {
	l := make(chan net.Conn)
	n.nodes[address] = l
	s := &http.Server{Handler: h}
	go func() { _ = s.Serve(listener(l)) }()
	t.Cleanup(func() { n.kill(address); _ = s.Close() })
}

func (n *network) kill(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := n.nodes[address]; l != nil {
		close(l)
	}
	delete(n.nodes, address)
	for _, c := range n.open[address] {
		_ = c.Close()
	}
}

func (n *network) dial(_ context.Context, _, address string) (net.Conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.nodes[address]
	if l == nil {
		return nil, errors.New("connection refused")
	}
	host, node := net.Pipe()
	n.open[address] = append(n.open[address], node)
	l <- node
	return slowConn{host, n}, nil
}

type slowConn struct {
	net.Conn
	network *network
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), block)])
	_ = c.network.link.WaitN(context.Background(), n)
	return n, err
}

type listener chan net.Conn

func (l listener) Accept() (net.Conn, error) {
	c, ok := <-l
	if !ok {
		return nil, net.ErrClosed
	}
	return c, nil
}
func (l listener) Close() error   { return nil }
func (l listener) Addr() net.Addr { return &net.TCPAddr{} }

// The endpoint of a host dies while the guest boots. The host found no other node at first, because all of them were busy.
func TestBootOverSlowLinkContinuesWithoutEndpoint(t *testing.T) {
	content := newContent(400)
	synctest.Test(t, func(t *testing.T) {
		n, begin := newNetwork(), time.Now()
		for _, id := range []string{"a", "b", "c"} {
			h := (&fakeNode{}).handler(id, content, func() string { return `{"id":"b","zone":"z","api":"b:1"},{"id":"c","zone":"z","api":"c:1"}` })
			n.start(t, id+":1", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if id != "a" && time.Since(begin) < 4*time.Second {
					time.Sleep(4 * time.Second)
				}
				h.ServeHTTP(w, r)
			}))
		}
		nodes := &hostdisk.Nodes{Login: func(ctx context.Context) (*imageapi.Session, error) {
			return imageapi.Open(ctx, imageapi.Login{Endpoint: "http://a:1", Token: "t", Dial: n.dial})
		}}
		s, d := openDisk(t, t.TempDir(), nodes)
		order := bootOrder(400)
		for i, b := range order {
			if i == len(order)/2 {
				n.kill("a:1")
			}
			checkRead(t, d, content, int(b)*block, block)
		}
		const bytesPerSecond = 125_000
		least := float64(len(order)*block) / bytesPerSecond
		if took := time.Since(begin).Seconds(); took > least*1.05 {
			t.Errorf("the boot needs %.1f s, and the link %.1f s", took, least)
		}
		testkit.Must(t, s.Close())
		nodes.Close()
	})
}

func TestOpenImageWaitsForBusyNodes(t *testing.T) {
	content := newContent(1)
	synctest.Test(t, func(t *testing.T) {
		source := newSource(content)
		source.Delay = 10 * time.Second
		s, d := openDisk(t, t.TempDir(), source)
		checkRead(t, d, content, 0, 100)
		testkit.Must(t, s.Close())
	})
}

// A guest reads a file block by block, and the data goes on after the file.
func TestReadAheadWastesAtMostASixthOfAFile(t *testing.T) {
	content := newContent(200)
	for length := 30; length <= 90; length += 5 {
		synctest.Test(t, func(t *testing.T) {
			source := newSource(content)
			s, d := openDisk(t, t.TempDir(), source)
			for b := range length {
				checkRead(t, d, content, b*block, block)
				synctest.Wait()
			}
			testkit.Must(t, s.Close())
			requests := source.Requests()
			if blocks := len(slices.Concat(requests...)); len(requests) > length*2/3 || blocks > length+length/6 {
				t.Errorf("a file of %d blocks: %d requests for %d blocks", length, len(requests), blocks)
			}
		})
	}
}
