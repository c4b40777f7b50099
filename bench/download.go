package main

import (
	"fmt"

	"glimpse/bench/testenv"
)

// runWarm measures concurrent downloads of a cached image, from disk and from memory,
// compared with nginx and sendfile.
//
// In all variants, the kernel sends the data without a copy: the files with verify once, and the checked
// memory otherwise (lentPages in package cachestore). A copy from this memory takes twice the CPU time.
// Neither the node (cmd/glimpse/internal/listen) nor nginx (execNginx) paces connections within the
// machine. With BBR, the pacing would take a third of the node's CPU time.
func runWarm(l *workload) error {
	l.describe(fmt.Sprintf("%d clients download the same cached image at the same time.", l.clients))
	l.explainMisses("With verify once, the node calls sendfile like nginx, so it can't need less CPU time than nginx. In a profile, sendfile " +
		"has 98 % of nginx's time and 88 % of the node's. Another 5 % are for finding and opening a file for every 4 MiB. With " +
		"verify always, the clients share one checked copy of each chunk in memory.")
	image := l.newImageFile(l.size)
	n := l.nginx(image, "")
	all := []variant{{name: "nginx sendfile", server: n, do: func() error { return downloadConcurrently(l.ctx, n.static, l.clients, l.size) }}}
	for _, v := range []struct {
		name, goal string
		sets       []string
	}{
		{"disk tier, verify once", "cpu 0.95", []string{"cache.verify=once"}},
		{"disk tier, verify always", "cpu 1.7", []string{"cache.verify=always"}},
		{"memory tier", "cpu 1.7", []string{"cache.memory.size=2GiB", "cache.disk.size=0"}},
	} {
		g := l.startNode(v.name, append([]string{"stores.main.cache=on"}, v.sets...)...)
		from := g.file(l.uploadFile(g, image))
		l.check(g.restart(l.ctx)) // the data must come from the disk cache
		l.check(download(l.ctx, from, l.size))
		all = append(all, variant{name: v.name, goal: v.goal, server: g, do: func() error { return downloadConcurrently(l.ctx, from, l.clients, l.size) }})
	}
	return l.compareVariants("GiB", float64(l.size)*float64(l.clients)/(1<<30), all...)
}

// runCold measures concurrent downloads of an image that is not cached, compared with nginx
// and its proxy_cache.
//
// The node touches its cache memory for the first time here. That takes about 30 ms of CPU time for 512
// MiB, so it would not help to touch the memory at the start. The host of a virtual machine may have taken back the free memory.
// Then the first touch takes up to 540 ms, and the first round is slower than the others.
func runCold(l *workload) error {
	l.describe("Several clients download the same image at the same time, and it is not cached.")
	l.explainMisses("The node checks the data that it fetches, and nginx does not. In a profile on a Xeon, the digests and checksums have a " +
		"fifth of the node's CPU time. The rest is as much as nginx needs.")
	image := l.newImageFile(l.size / 4)
	n := l.nginx(image, "")
	g := l.startNode("", "stores.main.cache=on")
	id := l.uploadFile(g, image)
	clients := l.clients / 2
	return l.compareVariants("GiB", float64(l.size/4)*float64(clients)/(1<<30),
		variant{name: "nginx proxy_cache", server: n, before: n.purge, do: func() error { return downloadConcurrently(l.ctx, n.cached, clients, l.size/4) }},
		variant{name: "glimpse", goal: "wall 0.7, cpu 1", server: g, before: func() error { return g.restartCold(l.ctx) }, do: func() error { return downloadConcurrently(l.ctx, g.file(id), clients, l.size/4) }})
}

// runTLS measures downloads over TLS with one connection per client, compared with nginx.
func runTLS(l *workload) error {
	l.describe("Four clients download a cached image over TLS 1.3.")
	image := l.newImageFile(l.size / 2)
	cert, key := testenv.Certificate(l)
	port, own := l.freePort(), l.freePort()
	n := l.nginx(image, fmt.Sprintf("\n    listen 127.0.0.1:%d ssl; ssl_certificate %s; ssl_certificate_key %s; ssl_protocols TLSv1.3;", port, cert, key), port)
	g := l.startNode("", "stores.main.cache=on", fmt.Sprintf("listen.tls.address=127.0.0.1:%d", own), "listen.tls.cert="+cert, "listen.tls.key="+key)
	id := l.uploadFile(g, image)
	const clients = 4
	return l.compareVariants("GiB", float64(l.size/2)*clients/(1<<30),
		variant{name: "nginx TLS 1.3", server: n, do: func() error {
			return downloadConcurrentlyTLS(l.ctx, fmt.Sprintf("https://127.0.0.1:%d/image", port), clients, l.size/2)
		}},
		variant{name: "glimpse", goal: "cpu 1.1", server: g, do: func() error {
			return downloadConcurrentlyTLS(l.ctx, fmt.Sprintf("https://127.0.0.1:%d/v2/images/%s/file", own, id), clients, l.size/2)
		}})
}
