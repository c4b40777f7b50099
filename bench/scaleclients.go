package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/bench/testenv"
)

const scaleClients = 32

// clientAddress lies above the addresses of the machines.
func clientAddress(i int) string { return fmt.Sprint("10.77.0.", 128+i) }

type servedImage struct {
	url string
	sum uint32 // CRC-32
}

// stormClient downloads like Nova, but only once. Real glanceclients would need more cores than the nodes.
type stormClient struct {
	server   atomic.Value // IP address of the latest connection
	received atomic.Int64
	done     atomic.Bool // the fields below are final

	sum     uint32
	seconds float64
	err     error
}

func (s *stormClient) Write(b []byte) (int, error) {
	s.sum = crc32.Update(s.sum, crc32.IEEETable, b)
	s.received.Add(int64(len(b)))
	return len(b), nil
}

func (s *stormClient) download(ctx context.Context, lan *testenv.LAN, from string, image servedImage) error {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	dial := func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		ip, _, _ := net.SplitHostPort(address)
		s.server.Store(ip)
		err = lan.Do(func() error {
			conn, err = dialer.DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableCompression: true}}
	defer client.CloseIdleConnections()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, image.url, nil)
	if err != nil {
		return err
	}
	r.Header.Set("User-Agent", "python-glanceclient")
	r.Header.Set("X-Auth-Token", "token")
	resp, err := client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 500))
		return fmt.Errorf("%s: %q", resp.Status, text)
	}
	if _, err = io.CopyBuffer(s, resp.Body, make([]byte, 256<<10)); err == nil && s.sum != image.sum {
		return errors.New("the data is wrong")
	}
	return err
}

// startClients starts one client for each element. stop ends the remaining downloads.
func (c *scaleCloud) startClients(images []servedImage) (clients []*stormClient, stop func()) {
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	began := time.Now()
	for i, image := range images {
		s := &stormClient{}
		clients = append(clients, s)
		running.Go(func() {
			s.err = s.download(ctx, c.cloud.lan, clientAddress(i), image)
			s.seconds = time.Since(began).Seconds()
			s.done.Store(true)
		})
	}
	return clients, func() {
		cancel()
		running.Wait()
	}
}

// awaitClients returns the duration of each download. It ignores the clients of the server with the address except.
func (c *scaleCloud) awaitClients(clients []*stormClient, except string) (seconds []float64, failed int) {
	for _, s := range clients {
		ignored := false
		c.check(poll(c.ctx, 50*time.Millisecond, func() (bool, error) {
			ignored = s.server.Load() == except
			return ignored || s.done.Load(), nil
		}))
		if ignored {
			continue
		}
		if seconds = append(seconds, s.seconds); s.err != nil {
			failed++
			c.printLine(fmt.Sprintf("a download from %s has failed: %v", s.server.Load(), s.err))
		}
	}
	return seconds, failed
}

// timeDownloads returns the seconds of the last client. Each client must succeed.
func (c *scaleCloud) timeDownloads(images []servedImage) float64 {
	clients, stop := c.startClients(images)
	defer stop()
	seconds, failed := c.awaitClients(clients, "")
	if failed > 0 {
		c.Fatalf("%d downloads have failed", failed)
	}
	return slices.Max(seconds)
}
