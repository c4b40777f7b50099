package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"glimpse/backends"
	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/farstore"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/secret"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore/sqltest"
)

// farCloud is a cluster in one process, so SQLite is enough. Each zone has a folder as its store, with the same name.
type farCloud struct {
	t     *testing.T
	dir   string
	root  ca.KeyPair
	nodes []*testNode
}

func newFarCloud(t *testing.T) *farCloud {
	c := &farCloud{t: t, dir: sqltest.MemoryDir(t)}
	testkit.Must(t, sqltest.CreateDatabase(filepath.Join(c.dir, "registry.db")))
	var err error
	c.root, err = ca.CreateAuthority("test", time.Now(), 24*time.Hour)
	testkit.Must(t, err)
	return c
}

// newIdentity returns the settings for a data folder and the certificate of its node.
func (c *farCloud) newIdentity() []string {
	t, dir := c.t, c.t.TempDir()
	id, err := datadir.EnsureID(dir)
	testkit.Must(t, err)
	authority, err := ca.LoadAuthority(c.root)
	testkit.Must(t, err)
	own, err := authority.Issue("test", id, time.Now(), time.Hour)
	testkit.Must(t, err)
	return []string{
		"data_dir=" + dir, "cluster.tls.ca=" + writeTestFile(t, dir, "ca.pem", string(c.root.Cert)),
		"cluster.tls.cert=" + writeTestFile(t, dir, "node.pem", string(own.Cert)),
		"cluster.tls.key=" + writeTestFile(t, dir, "node-key.pem", string(own.Key)),
	}
}

// start runs a node that has the given stores in its configuration, and waits until the other nodes know it.
func (c *farCloud) start(zone string, stores []string, sets ...string) *testNode {
	t := c.t
	t.Helper()
	sets = append(append(sets, c.newIdentity()...), "cache.memory.size=64MiB", "cache.disk.size=0", "node.zone="+zone,
		"cluster.label=test", "registry.url=mysql://127.0.0.1:1/unused", "default_store="+stores[0], "limits.shutdown_delay=0s")
	if len(c.nodes) > 0 && !slices.Contains(sets, "cluster.edge=true") {
		sets = append(sets, "cluster.join=["+c.nodes[0].cluster.members.Address()+"]")
	}
	for _, listener := range []string{"api", "ops", "peer", "gossip"} {
		sets = append(sets, "listen."+listener+"=127.0.0.1:0")
	}
	var keys []string
	for _, id := range stores {
		testkit.Must(t, os.MkdirAll(filepath.Join(c.dir, id), 0o700))
		keys = append(keys, fmt.Sprintf("%s: {type: file, shared: true, zone: %[1]s, path: %s}", id, filepath.Join(c.dir, id)))
	}
	file := writeTestFile(t, t.TempDir(), "glimpse.yaml", "stores: {"+strings.Join(keys, ", ")+"}")
	conf, err := config.Load(file, nil, sets)
	testkit.Must(t, err)
	conf.Registry.URL = secret.Text("sqlite:" + filepath.Join(c.dir, "registry.db"))
	conf.Listen.Peer = testenv.FreeAddress(t)
	ctx, stop := context.WithCancel(context.Background())
	log := &testkit.Log{}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("log of the node in the zone %s:\n%s", zone, log)
		}
	})
	n, err := New(ctx, Options{Config: conf, Log: slog.New(slog.NewTextHandler(log, nil))})
	testkit.Must(t, err)
	stopped := make(chan struct{})
	go func() { defer close(stopped); n.Run(ctx, ctx) }()
	t.Cleanup(func() { stop(); <-stopped })
	node := &testNode{n, t, stop, stopped}
	testkit.WaitUntil(t, "the node table has the node", n.cluster.heartbeat.IsLive)
	if conf.Trial {
		return node
	}
	c.nodes = append(c.nodes, node)
	testkit.WaitUntil(t, "the node may delete data", func() bool {
		c.nodes[0].cluster.heartbeat.Trigger() // shows that the database is no copy
		return n.db.Owners.CheckMember(t.Context()) == nil
	})
	for _, other := range c.nodes {
		testkit.WaitUntil(t, "the nodes know each other", func() bool { return len(other.cluster.Others()) == len(c.nodes)-1 })
		testkit.WaitUntil(t, "an edge node has its link", func() bool {
			return other.cluster.peers.Ping(t.Context(), storage.ToNode(n.cluster.nodeRow(conf))) == nil
		})
		testkit.Must(t, other.stores.Refresh(t.Context()))
	}
	return node
}

func (c *farCloud) stop(n *testNode) {
	n.drain()
	<-n.stopped
}

func (c *farCloud) expectFiles(store string, want ...string) {
	c.t.Helper()
	entries, err := os.ReadDir(filepath.Join(c.dir, store))
	testkit.Must(c.t, err)
	var got []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), ".") || strings.HasPrefix(e.Name(), ".glimpse-upload") {
			got = append(got, e.Name())
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("store %s has %q, want %q", store, got, want)
	}
}

func (c *farCloud) openCommand(n *testNode) *storage.Admin {
	a, err := storage.OpenAdmin(c.t.Context(), n.config, storage.Writing, discardLog())
	testkit.Must(c.t, err)
	c.t.Cleanup(func() { a.Close(context.Background()) })
	return a
}

func TestNodesAndCommandsWorkInStoresOfOtherZones(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	centre, edge := c.start("centre", []string{"centre"}), c.start("edge", []string{"edge"}, "cluster.edge=true")
	for _, way := range []struct {
		from       *testNode
		near, away string
	}{{centre, "centre", "edge"}, {edge, "edge", "centre"}} {
		u, data := way.from.user(), strings.Repeat("data", 100_000)+strings.Repeat("\x00", 1<<20)
		img := u.with("X-Image-Meta-Store", way.away).upload("", data)
		id := path.Base(img)
		c.expectFiles(way.away, id)

		// A failed upload leaves nothing.
		failed := u.create(`"disk_format": "qcow2"`)
		u.with("X-Image-Meta-Store", way.away).expect(415, "PUT", failed+"/file", data)
		c.expectFiles(way.away, id)

		command := c.openCommand(way.from)
		m, err := command.DB.Images.Get(t.Context(), id)
		testkit.Must(t, err)
		if v, err := command.Copier.Verify(t.Context(), m, m.Locations[0], nil); err != nil || !v.Good() || v.Bytes != int64(len(data)) {
			t.Errorf("verify: %+v %v", v, err)
		}
		testkit.Must(t, command.Copier.Copy(t.Context(), m, way.near, nil))
		u.expect(204, "DELETE", "/v2/stores/"+way.away+"/"+id, "")
		c.expectFiles(way.away)

		m, err = command.DB.Images.Get(t.Context(), id)
		testkit.Must(t, err)
		testkit.Must(t, command.Copier.Copy(t.Context(), m, way.away, nil))
		// If the updater has joined in the deletion, the plain name rests, and the copy gets a longer one.
		m, err = command.DB.Images.Get(t.Context(), id)
		testkit.Must(t, err)
		i := slices.IndexFunc(m.Locations, func(l image.Location) bool { return l.Metadata["store"] == way.away })
		name := path.Base(m.Locations[i].URL.Reveal())
		c.expectFiles(way.away, name)
		if r, err := command.CheckStore(t.Context(), *command.Stores().ByID(way.away)); err != nil || r.Unfinished != "0" {
			t.Errorf("check: %+v %v", r, err)
		}

		unfinished := filepath.Join(c.dir, way.away, ".glimpse-upload-"+id+"-"+strings.Repeat("0", 32)+"-"+strings.Repeat("0", 16))
		testkit.Must(t, os.WriteFile(unfinished, nil, 0o600))
		testkit.WaitUntil(t, "store clean removes unfinished data", func() bool {
			centre.cluster.heartbeat.Trigger() // shows the command that the database is no copy
			r, err := command.Deleter.Sweep(t.Context(), 0)
			return err == nil && r.Done == 1
		})

		// The far copy is confirmed before the near one goes.
		file := filepath.Join(c.dir, way.away, name)
		testkit.Must(t, os.Rename(file, file+".aside"))
		u.expect(403, "DELETE", "/v2/stores/"+way.near+"/"+id, "")
		testkit.Must(t, os.Rename(file+".aside", file))
		u.expect(204, "DELETE", "/v2/stores/"+way.near+"/"+id, "")
		if u.expect(200, "GET", img+"/file", "") != data {
			t.Error("the download has other data")
		}

		// The caller can name an upload, but the database decides.
		owners, err := command.DB.Inventory.ObjectOwners(t.Context(), []string{id})
		testkit.Must(t, err)
		far, _ := backends.As[interface {
			Dispose(context.Context, registry.Upload) error
		}](command.Stores().ByID(way.away).Backend)
		for _, up := range owners.Uploads {
			far.Dispose(t.Context(), up.Upload)
		}
		c.expectFiles(way.away, name)

		u.expect(204, "DELETE", img, "")
		c.expectFiles(way.away)
	}
}

func TestZoneWithoutNodeIsServedByNodesWithCredentials(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	centre, other := c.start("centre", []string{"centre", "site"}), c.start("other", []string{"other"})
	for _, n := range []*testNode{centre, other} {
		img := n.user().with("X-Image-Meta-Store", "site").upload("", "data")
		c.expectFiles("site", path.Base(img))
		n.user().expect(204, "DELETE", img, "")
		c.expectFiles("site")
	}

	// A Glance deletes only the record if it can't reach the store.
	img := centre.user().with("X-Image-Meta-Store", "site").upload("", "data")
	_, err := centre.db.Images.Update(t.Context(), path.Base(img), func(m *image.Image) error { return m.SetStatus(image.Deleted) })
	testkit.Must(t, err)
	_, err = centre.stores.ReaperPass(centre.reaper)(t.Context())
	testkit.Must(t, err)
	c.expectFiles("site")

	c.stop(centre)
	u := other.user().with("X-Image-Meta-Store", "site")
	img = u.create("")
	u.expect(502, "PUT", img+"/file", "data")
	u.with("X-Image-Meta-Store", "other").expect(204, "PUT", img+"/file", "data")
}

// statFrom sends a request to the worker with the identity of the caller. The caller can have any role.
func statFrom(t *testing.T, caller, worker *testNode) error {
	service := farstore.New(farstore.Config{
		Registry: sqltest.JoinParts(caller.db),
		Dial: func(ctx context.Context, n registry.NodeRow) (net.Conn, error) {
			return caller.cluster.peers.OpenStoreWork(ctx, storage.ToNode(n), "")
		},
	})
	st := worker.stores.All()[0]
	store := service.Wrap(origin.Store{ID: st.ID, Zone: st.Zone, Recorded: true, Backend: backends.Absent(backends.Caps{})})
	_, err := store.Stat(t.Context(), backends.NewLocator("file://"+worker.config.Stores[st.ID]["path"].(string)+"/missing"))
	return err
}

func TestHypervisorMayNotUseStoresOfOtherNodes(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	site, centre := c.start("site", []string{"site"}), c.start("centre", []string{"centre"})
	hypervisor := c.start("centre", []string{"centre"}, "node.role=client")
	if err := statFrom(t, centre, site); !errors.Is(err, backends.ErrNotFound) {
		t.Errorf("a member: %v", err)
	}
	if err := statFrom(t, hypervisor, site); !errors.Is(err, backends.ErrUnavailable) || !strings.Contains(err.Error(), "only members") {
		t.Errorf("a hypervisor: %v", err)
	}
}

func TestTrialDoesNoWorkForOtherNodes(t *testing.T) {
	t.Parallel() // the nodes wait for their gossip
	c := newFarCloud(t)
	site, centre := c.start("site", []string{"site"}, "trial=true"), c.start("centre", []string{"centre"}, "trial=true")
	if err := statFrom(t, centre, site); !errors.Is(err, backends.ErrUnavailable) {
		t.Error(err)
	}
}
