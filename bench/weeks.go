package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/sim"
	"glimpse/bench/testenv"
	"glimpse/registry/base/pause"
)

const (
	weeksNodes, weeksSteps = 6, 1500
	weeksDisk, weeksImage  = 200 << 20, 8 << 20
	weeksCatalog           = 2 * weeksNodes * weeksDisk / weeksImage
)

// runWeeks counts bytes, so its results don't depend on the machine.
func runWeeks(l *workload) error {
	l.describe("Weeks of boots, new versions and snapshots on 6 nodes, in quick motion. The images are twice as " +
		"large as all disk caches. The first third of a generated trace fills the caches, and does not count. " +
		"The peers are 6 nginx caches of the same size behind a consistent hash.")
	rounds := min(l.rounds, 3)
	var own [3]float64
	var peer atomic.Int64
	var peers errgroup.Group // they mostly wait, so they run beside the nodes
	ctx, cancel := context.WithCancel(l.ctx)
	defer func() { cancel(); _ = peers.Wait() }()
	for seed := range uint64(rounds) {
		steps := sim.Weeks(seed, weeksNodes, weeksCatalog, weeksSteps)
		if l.beside == "" {
			ring := l.startNginxRing()
			peers.Go(func() error { return ring.play(ctx, steps, &peer) })
		}
		for i, bytes := range l.playOnNodes(steps) {
			own[i] += bytes
		}
	}
	l.check(peers.Wait())
	for i, name := range []string{"the store sends", "written to the disks", "sent between nodes"} {
		l.reportValue(name, own[i]/float64(rounds<<20), "MiB", noGoal)
	}
	if l.beside == "" {
		l.reportConfig("nginx", "\n"+ringConfig+ringCache)
		l.reportPeer("nginx: the store sends", float64(peer.Load())/float64(rounds<<20), "MiB")
		l.reportValue("compared with nginx", own[0]/float64(peer.Load()), "", 1)
	}
	return nil
}

// uploadNew uploads random data, and returns the id of the image.
func (l *workload) uploadNew(g *glimpse, size int64, isSnapshot bool) string {
	record := map[string]string{"name": "bench", "disk_format": "raw", "container_format": "bare"}
	if isSnapshot {
		record["image_type"] = "snapshot"
	}
	answer, err := g.send(l.ctx, http.MethodPost, g.url("/v2/images"), record)
	l.check(err)
	var r imageRecord
	l.check(json.Unmarshal(answer, &r))
	file := l.newImageFile(size)
	l.check(uploadBody(l.ctx, g.file(r.ID), file))
	l.check(os.Remove(file))
	return r.ID
}

// startWeeksNodes returns nodes with empty caches, and the ids of the images that exist before the steps.
func (l *workload) startWeeksNodes(store string, steps []sim.Step) (nodes []*glimpse, ids map[int]string) {
	dsn, first := testenv.MariaDB(l), ""
	sizes := []string{"stores.main.cache=on", "cache.memory.size=32MiB", fmt.Sprint("cache.disk.size=", weeksDisk)}
	l.reportConfig("glimpse", strings.Join(sizes, " "))
	for i := range weeksNodes {
		sets := testenv.MemberSettings(l, fmt.Sprint("n", i+1), dsn, first, store)
		if i == 0 {
			first = sets[1][len("listen.gossip="):]
		}
		nodes = append(nodes, l.newNode(append(sets, sizes...)...))
	}
	l.check(nodes[0].restart(l.ctx))
	ids = map[int]string{}
	for _, s := range steps {
		if s.Image < weeksCatalog && ids[s.Image] == "" {
			ids[s.Image] = l.uploadNew(nodes[0], weeksImage, false)
		}
	}
	for _, g := range nodes {
		l.check(g.restartCold(l.ctx))
	}
	l.waitUntilKnown(nodes)
	return nodes, ids
}

// playOnNodes returns the bytes from the store, to the disks, and between the nodes.
func (l *workload) playOnNodes(steps []sim.Step) (bytes [3]float64) {
	store := l.TempDir()
	nodes, ids := l.startWeeksNodes(store, steps)
	count := func() {
		written := l.sumMetric(diskBytes, nodes...) + l.sumMetric(`glimpse_cache_evicted_bytes_total{tier="disk"`, nodes...)
		for i, now := range []float64{l.sumMetric(storeReads, nodes...), written, l.sumMetric(peerReads, nodes...)} {
			bytes[i] = now - bytes[i]
		}
	}
	for i, s := range steps {
		if i == len(steps)/3 {
			count()
		}
		if s.Nodes == nil {
			ids[s.Image] = l.uploadNew(nodes[i%weeksNodes], weeksImage, s.IsSnapshot)
		}
		var group errgroup.Group
		for _, at := range s.Nodes {
			group.Go(func() error { return download(l.ctx, nodes[at].file(ids[s.Image]), weeksImage) })
		}
		l.check(group.Wait())
	}
	count()
	for _, g := range nodes {
		g.stop()
		l.check(os.RemoveAll(g.dir))
	}
	l.check(os.RemoveAll(store))
	return bytes
}

const (
	ringConfig = `daemon off; pid nginx.pid; error_log nginx-error.log; events {}
http {
  access_log off; sendfile on; log_format line x;
  client_body_temp_path body; proxy_temp_path proxy;
  fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  server { listen 127.0.0.1:%d; root .; access_log store.log line; try_files /image =404; }
  server {
    listen 127.0.0.1:%d;
    location / { slice 4m; proxy_set_header Range $slice_range; proxy_max_temp_file_size 0; proxy_pass http://ring; }
  }
  upstream ring { hash $uri$slice_range consistent; %s}
%s}
`
	ringCache = `  proxy_cache_path c%[1]d keys_zone=c%[1]d:1m max_size=%[2]d inactive=1d use_temp_path=off;
  server {
    listen 127.0.0.1:%[1]d; proxy_cache c%[1]d; proxy_cache_key $uri$http_range; proxy_cache_valid 206 1d;
    location / { proxy_set_header Range $http_range; proxy_pass http://127.0.0.1:%[3]d; }
  }
`
)

// nginxRing is a consistent hash over nginx caches. The log of its store has a line for each slice.
type nginxRing struct{ url, storeLog string }

func (l *workload) startNginxRing() nginxRing {
	dir, store, front := filepath.Dir(l.newImageFile(weeksImage)), l.freePort(), l.freePort()
	var ring, caches strings.Builder
	for range weeksNodes {
		port := l.freePort()
		fmt.Fprintf(&ring, "server 127.0.0.1:%d; ", port)
		fmt.Fprintf(&caches, ringCache, port, weeksDisk, store)
	}
	config := fmt.Sprintf(ringConfig, store, front, &ring, &caches)
	l.check(os.WriteFile(dir+"/nginx.conf", []byte(config), 0o644))
	l.execNginx(dir, dir+"/nginx.conf", []int{front})
	return nginxRing{fmt.Sprintf("http://127.0.0.1:%d/", front), dir + "/store.log"}
}

// play adds the bytes from the store to a sum. A group sends one request, because proxy_cache_lock would join them.
func (r nginxRing) play(ctx context.Context, steps []sim.Step, sum *atomic.Int64) error {
	sent := func() int64 { return int64(strings.Count(readText(r.storeLog), "\n")) * (4 << 20) }
	for i, s := range steps {
		if i == len(steps)/3 {
			sum.Add(-sent())
		}
		if s.Nodes != nil {
			if err := download(ctx, fmt.Sprint(r.url, s.Image), weeksImage); err != nil {
				return err
			}
		}
		// nginx evicts only every ten seconds. Until then its caches are larger than allowed.
		if i%50 == 49 && pause.For(ctx, 10*time.Second) != nil {
			return context.Cause(ctx)
		}
	}
	sum.Add(sent())
	return nil
}
