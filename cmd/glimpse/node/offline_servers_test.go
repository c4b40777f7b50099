//go:build servers

package node

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/base/dial"
	"glimpse/registry/sqlstore"
	"glimpse/registry/sqlstore/sqltest"
)

// openLink forwards the connections to an address until cut is called.
func openLink(t *testing.T, from, to string) (cut func()) {
	ln, err := net.Listen("tcp", from)
	testkit.Must(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for in, err := ln.Accept(); err == nil; in, err = ln.Accept() {
			context.AfterFunc(ctx, func() { in.Close() })
			if out, err := net.Dial("tcp", to); err == nil {
				running.Go(func() { io.Copy(out, in); out.Close() })
				running.Go(func() { io.Copy(in, out); in.Close() })
			}
		}
	})
	cut = func() { ln.Close(); cancel(); running.Wait() }
	t.Cleanup(cut)
	return cut
}

func TestSiteStartsWithoutItsDatabase(t *testing.T) {
	t.Parallel()
	db := sqltest.Open(t, sqlstore.Config{URL: testenv.MariaDB(t)})
	u, err := url.Parse(db.URL)
	testkit.Must(t, err)
	server, name, store := u.Host, u.Path[1:], t.TempDir()
	run := func(statement string) {
		_, err := db.Pool.Exec(strings.ReplaceAll(statement, "NAME", name))
		testkit.Must(t, err)
	}
	run("GRANT ALL ON NAME.* TO NAME IDENTIFIED BY 's3cret'")
	u.Host, u.User = testenv.FreeAddress(t), url.UserPassword(name, "s3cret")
	newSettings := func(node string) []string {
		return []string{
			"data_dir=" + t.TempDir(), "registry.url=" + u.String(), "registry.outage_grace=1h", "node.name=" + node, "node.zone=east", "cluster.label=test",
			"listen.api=127.0.0.1:0", "listen.ops=127.0.0.1:0", "listen.peer=" + testenv.FreeAddress(t), "listen.gossip=" + testenv.FreeAddress(t),
			"cache.memory.size=64MiB", "cache.disk.size=0", "limits.shutdown_delay=0s", trustHeaders,
			"default_store=east", "stores.east.type=file", "stores.east.shared=true", "stores.east.zone=east", "stores.east.path=" + store,
		}
	}
	first, second := append(newSettings("first"), "registry.max_staleness=0s"), newSettings("second")
	open := func(sets ...string) (*Node, error) {
		c, err := config.Load("", nil, slices.Concat(first, sets))
		testkit.Must(t, err)
		return New(t.Context(), Options{Config: c, Log: discardLog()})
	}
	expectNoStart := func(reason string, sets ...string) {
		t.Helper()
		if _, err := open(sets...); err == nil || !strings.Contains(err.Error(), reason) {
			t.Fatalf("the start ends with %v, want %s", err, reason)
		}
	}
	stop := func(nodes ...*testNode) {
		for _, n := range nodes {
			n.drain()
			<-n.stopped
		}
	}

	cut := openLink(t, u.Host, server)
	a := startNode(t, discardLog(), first...)
	testkit.WaitUntil(t, "the node table has the first node", a.cluster.heartbeat.IsLive)
	if lease := a.cluster.nodeRow(a.config).Lease; lease != registry.InvalidationTime {
		t.Errorf("a node of 0.6.0 would give an invalidation %s", lease)
	}
	owner := a.user().as("owner", "member,reader")
	shared, damaged, changed := owner.upload("", "data"), owner.upload("", "good"), owner.upload("", "more")
	owner.expect(200, "POST", shared+"/members", `{"member": "guest"}`)
	b := startNode(t, discardLog(), second...)
	for _, n := range []*testNode{a, b} {
		testkit.WaitUntil(t, "the node has saved three records and their manifests", func() bool {
			files, _ := filepath.Glob(filepath.Join(n.config.DataDir, savedFolder, "*-*"))
			return len(files) == 6 && len(n.cluster.Others()) == 1
		})
	}
	cut()
	testkit.Must(t, b.cluster.Invalidate(t.Context(), a.cluster.nodeRow(a.config), path.Base(changed), false))
	a.user().as("guest", "member,reader").expect(200, "GET", shared+"/file", "")
	stop(a, b)

	file := filepath.Join(store, path.Base(damaged))
	info, err := os.Stat(file)
	testkit.Must(t, err)
	testkit.Must(t, os.WriteFile(file, []byte("evil"), 0o600))
	testkit.Must(t, os.Chtimes(file, info.ModTime(), info.ModTime()))
	expectNoStart("connection refused", "registry.outage_grace=1ms", "registry.max_staleness=0s")
	a, b = startNode(t, discardLog(), first...), startNode(t, discardLog(), second...)
	testkit.WaitUntil(t, "the nodes find each other", func() bool { return len(a.cluster.Others()) == 1 })
	owner = a.user().as("owner", "member,reader")
	owner.expect(503, "DELETE", shared, "")
	owner.expect(503, "GET", changed, "")
	for _, n := range []*testNode{a, b} {
		n.waitFor("ops/readyz", 200, "has not answered")
		n.user().as("stranger", "member,reader").expect(404, "GET", shared+"/file", "")
		if got := n.user().as("guest", "member,reader").send("GET", shared+"/file", ""); got.body != "data" || got.header.Get("Warning") == "" {
			t.Errorf("download after the restart: %+v", got)
		}
	}
	if got := owner.send("GET", damaged+"/file", ""); got.code == 200 && got.err == nil {
		t.Errorf("damaged data: %+v", got)
	}
	stop(b)

	run("ALTER USER NAME IDENTIFIED BY 'other'")
	cut = openLink(t, u.Host, server)
	testkit.WaitUntil(t, "the node pauses after its refused login", func() bool {
		return strings.Contains(a.db.TryLogin(t.Context(), func() error { return io.EOF }).Error(), "Access denied")
	})
	run("ALTER USER NAME IDENTIFIED BY 's3cret'")
	a.db.EndLoginPause()
	testkit.WaitUntil(t, "the node works with the database", func() bool {
		owner.expect(200, "GET", shared+"/file", "")
		return a.db.Owners.CheckMember(t.Context()) == nil
	})
	owner.expect(204, "DELETE", changed, "")
	stop(a)

	run("ALTER USER NAME IDENTIFIED BY 'other'")
	expectNoStart("Access denied")
	run("ALTER USER NAME IDENTIFIED BY 's3cret'")
	for _, c := range []struct{ change, reason string }{
		{"UPDATE alembic_version SET version_num = 'future'", "accept_schema"},
		{"UPDATE alembic_version, glimpse_setting SET version_num = 'zed_contract01', value = 'ab' WHERE name = 'secret'", "another database"},
	} {
		cut()
		n, err := open()
		testkit.Must(t, err)
		run(c.change)
		cut = openLink(t, u.Host, server)
		ctx, cancel := context.WithTimeout(t.Context(), testkit.WaitLimit)
		if err := n.Run(ctx, ctx); err == nil || !strings.Contains(err.Error(), c.reason) {
			t.Errorf("the node ends with %v, want %s", err, c.reason)
		}
		cancel()
	}
	cut()
	expectNoStart("connection refused")
}

func TestSiteDoesNotWaitForSilentNameServers(t *testing.T) {
	name := testkit.ID(t) + ".test."
	settings := []string{
		"data_dir=" + t.TempDir(), "registry.url=" + strings.Replace(testenv.MariaDB(t), "127.0.0.1", name, 1),
		"registry.outage_grace=1h", "node.zone=east", "cluster.label=test", "limits.shutdown_delay=0s", trustHeaders,
		"listen.api=127.0.0.1:0", "listen.ops=127.0.0.1:0", "cache.memory.size=64MiB", "cache.disk.size=0",
		"listen.peer=" + testenv.FreeAddress(t), "listen.gossip=" + testenv.FreeAddress(t), "default_store=east",
		"stores.east.type=file", "stores.east.shared=true", "stores.east.zone=east", "stores.east.path=" + t.TempDir(),
	}
	dns := testenv.FakeDNS(t, net.IPv4(127, 0, 0, 1))
	n := startNode(t, discardLog(), settings...)
	image := n.user().as("owner", "member,reader").upload("", "data")
	testkit.WaitUntil(t, "the node has saved the record and its manifest", func() bool {
		files, _ := filepath.Glob(filepath.Join(n.config.DataDir, savedFolder, "*-*"))
		return len(files) == 2 && n.saved.IsWithinGrace()
	})
	n.drain()
	<-n.stopped

	for i := range 2000 { // invalid names displace the address, which a new process would not know
		_, _ = dial.Lookup(t.Context(), fmt.Sprintf("%d..", i))
	}
	silence, repair := context.WithCancel(t.Context())
	defer repair()
	starting, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	dns.BeforeQuery(func() error { interrupt(); <-silence.Done(); return nil })
	var log testkit.Log
	_, err := New(starting, Options{Config: n.config, Log: slog.New(slog.NewTextHandler(&log, nil))})
	if err == nil || strings.Contains(log.String(), "starts with the saved") {
		t.Fatalf("an interrupted start ends with %v: %s", err, log.String())
	}
	n = startNode(t, slog.New(slog.NewTextHandler(&log, nil)), settings...)
	if !strings.Contains(log.String(), "lookup "+name+": no answer in time") {
		t.Errorf("the node has waited for the end of the lookup: %s", log.String())
	}
	n.user().as("owner", "member,reader").expect(200, "GET", image+"/file", "")
	repair()
	testkit.WaitUntil(t, "the node works with the database", n.offline.admitted.Load)
}
