package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
)

// runMemory measures the memory of a node with many slow transfers, and with idle clients.
func runMemory(l *workload) error {
	const downloads, uploads, idle = 200, 20, 10_000
	const memory = 256 << 20
	l.describe("Many slow clients transfer data at the same time, and many idle clients keep their connections open. The node should need little memory.")
	g := l.startNode("", "cache.memory.size="+strconv.Itoa(memory), "stores.main.cache=on")
	id := l.addSparseImage(g, 10<<30)
	before, err := g.rss()
	l.check(err)
	ctx, cancel := context.WithCancel(l.ctx)
	defer cancel()
	eg, ctx := errgroup.WithContext(ctx)
	transfer := func(run func(context.Context, string) error, id string) {
		eg.Go(func() error {
			err := run(ctx, g.file(id))
			if ctx.Err() != nil { // the end of the measurement has caused the error
				return nil
			}
			return err
		})
	}
	for range downloads {
		transfer(slowDownload, id)
	}
	for range uploads {
		id, err := g.newImage(ctx)
		l.check(err)
		transfer(slowUpload, id)
	}
	var peak int64
	var watchErr error
	for start := time.Now(); time.Since(start) < 20*time.Second && ctx.Err() == nil; time.Sleep(time.Second) {
		n, err := g.rss()
		watchErr = err
		peak = max(peak, n)
	}
	cancel()
	l.check(errors.Join(eg.Wait(), watchErr))
	bound := int64(memory + 64<<20 + (downloads+uploads)*256<<10)
	l.printLine(fmt.Sprintf("each transfer has 2.5 MB/s, for 20 s; goal: cache of %d MiB + 64 MiB + 256 KiB per transfer; idle "+
		"before: %d MiB", memory>>20, before>>20))
	l.reportValue(fmt.Sprintf("memory with %d downloads and %d uploads", downloads, uploads), float64(peak)/(1<<20), "MiB", float64(bound)/(1<<20))

	l.check(g.restart(l.ctx))
	l.openIdleConnections(g, idle)
	n, err := g.rss()
	l.check(err)
	l.reportValue(fmt.Sprintf("memory with %d idle clients", idle), float64(n)/(1<<20), "MiB", 300)
	return nil
}

// Each slow transfer moves 256 KiB ten times per second.
const streamPause, streamPortion = 100 * time.Millisecond, 256 << 10

func slowDownload(ctx context.Context, from string) error {
	r, err := sendRequest(ctx, from, "")
	if err != nil {
		return err
	}
	defer r.close()
	for {
		if n, err := discardBytes(r.conn, streamPortion); err != nil || n < streamPortion {
			return fmt.Errorf("a download ended: %w", err)
		}
		time.Sleep(streamPause)
	}
}

// slowUpload uploads zeros without a Content-Length.
func slowUpload(ctx context.Context, to string) error {
	r, w := io.Pipe()
	defer r.Close()
	go func() {
		b := make([]byte, streamPortion)
		for {
			if _, err := w.Write(b); err != nil {
				return
			}
			time.Sleep(streamPause)
		}
	}()
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, to, r)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	resp.Body.Close()
	return fmt.Errorf("an upload ended: %s", resp.Status)
}

// openIdleConnections opens connections, sends one request on each, and keeps them open.
func (l *workload) openIdleConnections(g *glimpse, n int) {
	buf := make([]byte, 4096)
	for range n {
		c, err := (&net.Dialer{}).DialContext(l.ctx, "tcp", fmt.Sprintf("127.0.0.1:%d", g.api))
		l.check(err)
		l.Cleanup(func() { c.Close() })
		_, err = fmt.Fprintf(c, "GET /healthcheck HTTP/1.1\r\nHost: x\r\n\r\n")
		l.check(err)
		_, err = c.Read(buf)
		l.check(err)
	}
}

// rss returns the resident memory of the node in bytes.
func (g *glimpse) rss() (int64, error) { return g.memory("VmRSS") }

// memory returns a number of bytes from /proc: VmRSS for the resident memory, VmHWM for its maximum.
func (p *process) memory(name string) (int64, error) {
	_, rest, _ := strings.Cut(readText(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid)), "\n"+name+":")
	var kib int64
	_, err := fmt.Sscan(rest, &kib)
	return kib << 10, err
}
