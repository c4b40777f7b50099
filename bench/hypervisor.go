package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/pull"
	"glimpse/cmd/glimpse/hypervisor/hostdisk"
)

// hypervisor is a simulated host. All its connections share a link. It runs the code of `glimpse attach` and
// `glimpse pull`.
type hypervisor struct {
	dir    string
	number int
	link   *rate.Limiter
	bytes  atomic.Int64 // that the host has received
}

// hypervisorPacket is the amount of data that a link delivers at once. A queue in front of a real link has this size, too.
const hypervisorPacket = 64 << 10

func newHypervisor(dir string, number int) *hypervisor {
	return &hypervisor{dir: filepath.Join(dir, strconv.Itoa(number)), number: number, link: rate.NewLimiter(rate.Limit(hypervisorRate()), hypervisorPacket)}
}

// hypervisorKinds are the ways in which hypervisors get an image.
var hypervisorKinds = []string{"instant boot", "glimpse pull", "plain download"}

// run gets the image.
func (h *hypervisor) run(ctx context.Context, c *stormCluster, id string, reads []diskRead, size int64) error {
	turn := h.number / len(hypervisorKinds)
	endpoint := c.urls[turn%len(c.urls)]
	if err := os.Mkdir(h.dir, 0o700); err != nil {
		return err
	}
	switch h.number % len(hypervisorKinds) {
	case 0:
		return h.boot(ctx, endpoint, id, reads)
	case 1:
		return h.pull(ctx, endpoint, id)
	}
	return h.download(ctx, c.urls[turn%(len(c.urls)-1)]+"/v2/images/"+id+"/file", size)
}

func (h *hypervisor) open(ctx context.Context, endpoint string) (*imageapi.Session, error) {
	return imageapi.Open(ctx, imageapi.Login{Endpoint: endpoint, Dial: h.dial})
}

// boot reads what a guest reads until it has booted.
func (h *hypervisor) boot(ctx context.Context, endpoint, id string, reads []diskRead) error {
	nodes := &hostdisk.Nodes{Host: fmt.Sprint("host", h.number), Login: func(ctx context.Context) (*imageapi.Session, error) { return h.open(ctx, endpoint) }}
	defer nodes.Close()
	store, err := hostdisk.Open(hostdisk.Config{Folder: h.dir, Source: nodes, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return err
	}
	defer store.Close()
	disk, err := store.OpenImage(ctx, id)
	if err != nil {
		return err
	}
	buf := make([]byte, bootBlock)
	for _, r := range reads {
		if _, err := disk.ReadAt(ctx, buf[:r.n], r.off); err != nil {
			return err
		}
	}
	return nil // without disk.Close, which would report the order of the reads
}

// pull does the same as the command, with its default values.
func (h *hypervisor) pull(ctx context.Context, endpoint, id string) error {
	s, err := h.open(ctx, endpoint)
	if err != nil {
		return err
	}
	defer s.Close()
	m, err := s.FindImage(ctx, id)
	if err != nil {
		return err
	}
	c := pull.Config{Session: s, Image: m, Streams: 8, MaxNodes: 4, StallTimeout: 20 * time.Second, GiveUpTimeout: 2 * time.Minute, Progress: func(int64) {}}
	if c.Manifest, err = s.FetchManifest(ctx, id, *m.Size); err != nil {
		return err
	}
	if c.Nodes, err = s.ListNodes(ctx, ""); err != nil {
		return err
	}
	_, err = c.DownloadToFile(ctx, filepath.Join(h.dir, "image"))
	return err
}

// download reads the image as Nova does.
func (h *hypervisor) download(ctx context.Context, from string, size int64) error {
	t := &http.Transport{DialContext: h.dial}
	defer t.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, from, nil)
	if err != nil {
		return err
	}
	resp, err := t.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, resp.Body, make([]byte, hypervisorPacket))
	if err != nil || resp.StatusCode != http.StatusOK || n != size {
		return fmt.Errorf("%s: %d of %d bytes: %w", resp.Status, n, size, err)
	}
	return nil
}

func (h *hypervisor) dial(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	if err := c.(*net.TCPConn).SetReadBuffer(hypervisorPacket); err != nil { // otherwise the kernel receives megabytes at once
		return nil, err
	}
	return slowConn{c, h}, nil
}

// slowConn receives its data over a link.
type slowConn struct {
	net.Conn
	host *hypervisor
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), hypervisorPacket)])
	if n > 0 {
		c.host.bytes.Add(int64(n))
		_ = c.host.link.WaitN(context.Background(), n) // fails only for more than a packet
	}
	return n, err
}
