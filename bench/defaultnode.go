package main

import "fmt"

// runDefaultNode measures downloads from a node without settings, compared with nginx.
func runDefaultNode(l *workload) error {
	l.describe(fmt.Sprintf("Downloads from the node of `make run`. The image is in the node's local folder, which has no disk cache, "+
		"and is twice as large as its memory cache. So the node reads each chunk from the file, and compares it with its digest. Many "+
		"clients (%d) at the same time share this work. nginx sends the file without a check. For uploads to this node, see "+
		"[upload](#upload).", l.clients))
	size := 2 * l.size
	image := l.newImageFile(size)
	n, g := l.nginx(image, ""), l.startNode("")
	file := g.file(l.uploadFile(g, image))
	l.check(download(l.ctx, file, size)) // the upload has bypassed the page cache
	for _, group := range []struct {
		name    string
		clients int
	}{{"one client", 1}, {"many clients", l.clients}} {
		from := func(name string, s server, url string) variant {
			return variant{name: fmt.Sprintf("%s, %s", name, group.name), server: s, do: func() error {
				return downloadConcurrently(l.ctx, url, group.clients, size)
			}}
		}
		gib := float64(size) * float64(group.clients) / (1 << 30)
		l.check(l.compareVariants("GiB", gib, from("nginx", n, n.static), from("glimpse", g, file)))
	}
	return nil
}
