package main

import (
	"context"
	"fmt"
	"net"
	"strconv"
)

// runPush measures `glimpse push` over a network that limits each connection to 50 MB/s, as over a
// long distance, compared with curl.
func runPush(l *workload) error {
	l.describe("glimpse push uploads a file over a network that limits each connection to 50 MB/s, compared with curl.")
	size := l.size / 4
	l.rounds = min(l.rounds, 3) // the network sets the pace
	image := l.newImageFile(size)
	var g *glimpse
	t := l.throttle("127.0.0.1:0", func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(g.api)))
	}, 0, 50_000_000)
	g = l.startNode("", "cluster.advertise.api="+t.addr) // push sends all parts to this address
	push := func(streams int) func() error {
		return func() error {
			l.run(l.binary, "push", "-q", "--endpoint", "http://"+t.addr, "--name", "bench", "--streams", strconv.Itoa(streams), image)
			return nil
		}
	}
	var id string
	return l.compareVariants("GiB", float64(size)/(1<<30),
		variant{name: "curl", server: g, before: func() (err error) {
			id, err = g.newImage(l.ctx)
			return err
		}, do: func() error { return uploadBody(l.ctx, fmt.Sprintf("http://%s/v2/images/%s/file", t.addr, id), image) }},
		variant{name: "glimpse push, one connection", server: g, do: push(1)},
		variant{name: "glimpse push, 4 connections", goal: "wall 0.5", server: g, do: push(4)})
}
