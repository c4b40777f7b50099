package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"glimpse/bench/testenv"
)

// runGlance compares a node with Glance, on the same database and the same folder.
func runGlance(l *workload) error {
	images := l.images / 20
	l.describe(fmt.Sprintf("%d clients use Glance, or a node with its default settings. Both have the same MariaDB with %d images, the same "+
		"local folder and no authentication. Glance has one uWSGI worker for each core. The node reads a record from the database at most "+
		"once per second. The CPU time is without that of the database.", l.clients, images))
	l.rounds = min(l.rounds, 3)
	dsn, folder := testenv.MariaDB(l), l.TempDir()
	testenv.NewestGlance.CreateTables(l, dsn)
	sets := []string{"registry.url=" + dsn, "stores.main.path=" + folder, "log.level=info"} // Glance logs each request too
	node := l.newNode(sets...)
	l.reportConfig("glimpse", strings.Join(sets, " "))
	l.run(l.binary, node.arguments("db", "sync")...)
	l.fillRegistry(node, dsn, images)
	l.run(l.binary, node.arguments("db", "claim")...)
	ids := l.readActiveImages(dsn, images/5)
	l.check(node.restart(l.ctx))
	glance := l.startGlance(dsn, folder)

	size := l.size / 4
	file := l.uploadFile(node, l.newImageFile(size))
	var tags atomic.Int64
	for _, work := range []struct {
		name, unit string
		each       float64 // units of one request
		// The numbers of requests keep each server busy for some seconds.
		toGlance, toNode int
		send             func(ctx context.Context, to *glimpse, i int) error
	}{
		{"downloads", "GiB", float64(size) / (1 << 30), 16, 64, func(ctx context.Context, to *glimpse, _ int) error {
			return download(ctx, to.file(file), size)
		}},
		{"read a record", "requests", 1, 400, 30_000, func(ctx context.Context, to *glimpse, i int) error {
			return to.request(ctx, http.MethodGet, "/v2/images/"+ids[i%min(len(ids), 100)], "")
		}},
		{"add a tag", "requests", 1, 100, 2000, func(ctx context.Context, to *glimpse, _ int) error {
			n := int(tags.Add(1))
			return to.request(ctx, http.MethodPut, fmt.Sprintf("/v2/images/%s/tags/%d", ids[n%len(ids)], n), "")
		}},
		{"list 25 images", "requests", 1, 48, 1500, func(ctx context.Context, to *glimpse, _ int) error {
			return to.request(ctx, http.MethodGet, "/v2/images?limit=25", "")
		}},
	} {
		side := func(name string, to *glimpse, requests int) variant {
			requests = max(l.clients, int(int64(requests)*l.size/defaultSize))
			send := func(ctx context.Context, i int) error { return work.send(ctx, to, i) }
			l.check(l.sendRequests(l.clients, send)) // the first requests load code and open connections
			return variant{
				name: name + ", " + work.name, server: to, amount: work.each * float64(requests),
				do: func() error { return l.sendRequests(requests, send) },
			}
		}
		l.check(l.compareVariants(work.unit, 0, side("Glance", glance, work.toGlance), side("Glimpse", node, work.toNode)))
	}
	return nil
}

// startGlance starts the newest Glance with one worker for each core. Its tables must exist.
func (l *workload) startGlance(dsn, folder string) *glimpse {
	return l.glanceOf(testenv.NewestGlance.StartWorkers(l, runtime.NumCPU(), dsn, folder))
}

func (l *workload) glanceOf(server *testenv.GlanceServer) *glimpse {
	running, err := os.FindProcess(server.PID())
	l.check(err)
	return &glimpse{process: &process{&exec.Cmd{Process: running}}, base: server.URL("")}
}

// readActiveImages returns the ids of up to n active images.
func (l *workload) readActiveImages(dsn string, n int) (ids []string) {
	db, err := openRegistry(dsn)
	l.check(err)
	defer db.Close()
	rows, err := db.QueryContext(l.ctx, "SELECT id FROM images WHERE status = 'active' AND deleted = 0 LIMIT ?", n)
	l.check(err)
	defer rows.Close()
	for rows.Next() {
		var id string
		l.check(rows.Scan(&id))
		ids = append(ids, id)
	}
	l.check(rows.Err())
	return ids
}

// sendRequests lets all clients together send n requests.
func (l *workload) sendRequests(n int, send func(ctx context.Context, i int) error) error {
	clients, ctx := errgroup.WithContext(l.ctx)
	var sent atomic.Int64
	for range l.clients {
		clients.Go(func() error {
			for i := int(sent.Add(1)); i <= n; i = int(sent.Add(1)) {
				if err := send(ctx, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return clients.Wait()
}

// request sends a request. body is a JSON document or "".
func (g *glimpse) request(ctx context.Context, method, path, body string) error {
	r, err := http.NewRequestWithContext(ctx, method, g.url(path), strings.NewReader(body))
	if err != nil {
		return err
	}
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	resp, err := recordClient.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	return nil
}

// recordClient keeps a connection for each client.
var recordClient = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 1000}}
