package main

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"glimpse/bench/testenv"
)

// imageServer has the same images as the other servers of runManyImages.
type imageServer struct {
	name       string
	server     server
	plain, tls string // the addresses
	paths      []string
}

// runManyImages measures downloads that share no data and don't fit into the memory cache, and those of one image.
func runManyImages(l *workload) error {
	const (
		images    = 8
		tlsGoal   = "wall 0.91, cpu 0.9"
		plainGoal = "wall 0.91, cpu 0.8"
	)
	size := l.size / 2
	l.describe(fmt.Sprintf("curl downloads %d different images of %d MiB, which together are four times as large as "+
		"the default memory cache. In the rows with one image, all clients download the same image. One node reads "+
		"its disk cache, and another one its own folder. Both check each byte. Glance has one uWSGI worker for each "+
		"core, and reads the same folder without a check. With TLS, all servers use AES-128-GCM.", images, size>>20))
	l.explainMisses("A node reads and checks each byte before it sends the byte; without TLS, that is about " +
		"a third of its CPU time in a profile. Glance and nginx check nothing.")
	servers := l.startImageServers(images, size)
	for _, c := range []struct {
		name, goal            string
		clients               int
		tls, oneImage, isCold bool
	}{
		{name: "TLS", goal: tlsGoal, clients: images, tls: true},
		{name: "TLS, one image", goal: tlsGoal, clients: images, tls: true, oneImage: true},
		{name: "many clients", goal: plainGoal, clients: images},
		{name: "one image", goal: plainGoal, clients: images, oneImage: true},
		{name: "one client", goal: plainGoal, clients: 1},
		{name: "from the disk", goal: "wall 1, cpu 1", clients: images, isCold: true},
	} {
		var all []variant
		for _, s := range servers {
			base, paths := s.plain, s.paths
			if c.tls {
				base = s.tls
			}
			if c.oneImage {
				paths = slices.Repeat(paths[:1], images)
			}
			v := variant{name: s.name + ", " + c.name, server: s.server}
			v.do = func() error { return l.downloadEach(base, paths, c.clients) }
			if isGlimpse(s.server) {
				v.goal = c.goal
			}
			if c.isCold {
				v.before = func() error { return forgetPages(l.dir) }
			}
			l.check(v.do())
			all = append(all, v)
		}
		if c.tls { // these goals refer to nginx
			all[0], all[1] = all[1], all[0]
		}
		l.check(l.compareVariants("GiB", float64(size)*images/(1<<30), all...))
	}
	return nil
}

// startImageServers returns Glance, nginx and the nodes, in this order.
func (l *workload) startImageServers(images int, size int64) []*imageServer {
	cert, key := testenv.Certificate(l)
	dsn, folder, files := testenv.MariaDB(l), l.TempDir(), l.TempDir()
	testenv.NewestGlance.CreateTables(l, dsn)
	startNode := func(name string, sets ...string) (*glimpse, *imageServer) {
		address := testenv.FreeAddress(l)
		sets = append(sets, "listen.tls.address="+address, "listen.tls.cert="+cert, "listen.tls.key="+key)
		g := l.newNode(sets...)
		l.run(l.binary, g.arguments("db", "sync")...)
		l.check(g.restart(l.ctx))
		return g, &imageServer{name: name, server: g, plain: g.url(""), tls: "https://" + address}
	}
	cachingNode, cached := startNode("disk cache", "stores.main.cache=on", "cache.disk.size=8GiB")
	folderNode, own := startNode("own folder", "registry.url="+dsn, "stores.main.path="+folder)

	port := l.freePort()
	n := l.nginx(os.DevNull, fmt.Sprintf("\n    listen 127.0.0.1:%d ssl; ssl_certificate %s; ssl_certificate_key %s;"+
		" ssl_protocols TLSv1.3;\n    location /image/ { alias %s/; }", port, cert, key, files), port)
	web := &imageServer{name: "nginx", server: n, plain: n.static, tls: fmt.Sprintf("https://127.0.0.1:%d/image", port)}
	for i := range images {
		file := filepath.Join(files, strconv.Itoa(i))
		l.check(writeRandom(file, size))
		web.paths = append(web.paths, "/"+strconv.Itoa(i))
		cached.paths = append(cached.paths, "/v2/images/"+l.uploadFile(cachingNode, file)+"/file")
		own.paths = append(own.paths, "/v2/images/"+l.uploadFile(folderNode, file)+"/file")
	}
	unix.Sync()

	address := testenv.FreeAddress(l)
	g := l.glanceOf(testenv.NewestGlance.StartWithTLS(l, runtime.NumCPU(), dsn, folder, address, cert, key))
	glance := &imageServer{name: "Glance", server: g, plain: g.url(""), tls: "https://" + address, paths: own.paths}
	return []*imageServer{glance, web, cached, own}
}

// downloadEach downloads each path once. curl fails if a response is incomplete.
func (l *workload) downloadEach(base string, paths []string, clients int) error {
	// A node chooses this cipher. nginx and uWSGI would take curl's first choice, AES-256, which is slower.
	const cipher = "TLS_AES_128_GCM_SHA256"
	var all errgroup.Group
	all.SetLimit(clients)
	for _, path := range paths {
		all.Go(exec.CommandContext(l.ctx, "curl", "-sfk", "--tls13-ciphers", cipher, "-o", os.DevNull, base+path).Run)
	}
	return all.Wait()
}

// forgetPages removes the files below a folder from the page cache.
func forgetPages(folder string) error {
	return filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return nil //nolint:nilerr // a server has removed a temporary file
		}
		defer f.Close()
		return unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	})
}
