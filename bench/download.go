package main

import (
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// runWarm measures concurrent downloads of a cached image, from disk and from memory,
// compared with nginx and sendfile.
//
// In all variants, the kernel sends the data without a copy: the files with verify once, and the checked
// memory otherwise (lentPages in package cachestore). A copy from this memory takes twice the CPU time.
// Neither the node (cmd/glimpse/node/listen) nor nginx (execNginx) paces connections within the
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

// runSmallMemory is runWarm with an image that is 16 times as large as the memory cache.
func runSmallMemory(l *workload) error {
	const clients, repeats = 8, 2
	size := 2 * l.size
	l.describe(fmt.Sprintf("%d clients each download the same image of %d MiB twice, from the disk cache. The small memory cache has %d MiB, "+
		"and the large one has room for the image. A client either lets the kernel discard the data, as in [warm](#warm), or is a curl "+
		"that copies it.", clients, size>>20, size/16>>20))
	image := l.newImageFile(size)
	n := l.nginx(image, "")
	type source struct {
		name, url string
		server    server
	}
	sources := []source{{"nginx", n.static, n}}
	for _, v := range []struct {
		name, verify string
		memory       int64
	}{{"small memory", "always", size / 16}, {"small memory, verify once", "once", size / 16}, {"large memory", "always", 2 * size}} {
		g := l.startNode(v.name, "stores.main.cache=on", "cache.verify="+v.verify, fmt.Sprint("cache.memory.size=", v.memory))
		from := g.file(l.uploadFile(g, image))
		l.check(download(l.ctx, from, size))
		l.check(g.restart(l.ctx))
		l.check(download(l.ctx, from, size))
		sources = append(sources, source{v.name, from, g})
	}
	for _, client := range []struct {
		name     string
		download func(url string) error
	}{
		{"discarding clients", func(url string) error { return download(l.ctx, url, size) }},
		{"curl", func(url string) error { return exec.CommandContext(l.ctx, "curl", "-sf", "-o", os.DevNull, url).Run() }},
	} {
		var all []variant
		for _, s := range sources {
			all = append(all, variant{name: s.name + ", " + client.name, server: s.server, do: func() error {
				return repeatConcurrently(clients, repeats, func() error { return client.download(s.url) })
			}})
		}
		l.check(l.compareVariants("GiB", float64(size)*clients*repeats/(1<<30), all...))
	}
	return nil
}

// repeatConcurrently lets each client call do several times.
func repeatConcurrently(clients, times int, do func() error) error {
	var all errgroup.Group
	for range clients {
		all.Go(func() (err error) {
			for i := 0; i < times && err == nil; i++ {
				err = do()
			}
			return err
		})
	}
	return all.Wait()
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
