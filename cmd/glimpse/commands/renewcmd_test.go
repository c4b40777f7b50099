package commands

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"glimpse/bench/testenv"
	"glimpse/bench/testkit"
	"glimpse/cluster/ca"
	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/config/datadir"
	"glimpse/cmd/glimpse/node"
	"glimpse/registry/base/secret"
	"glimpse/registry/sqlstore/sqltest"
)

// startCluster starts nodes whose certificates end within an hour. It returns their configurations.
func startCluster(t *testing.T, caDir string, names ...string) (all []config.Config) {
	wantCommand(t, "cluster init --label test --dir "+caDir, 0, "")
	cert, _ := os.ReadFile(filepath.Join(caDir, "ca.pem"))
	key, _ := os.ReadFile(filepath.Join(caDir, "ca-key.pem"))
	authority, err := ca.LoadAuthority(ca.KeyPair{Cert: cert, Key: key})
	testkit.Must(t, err)
	database, store := filepath.Join(sqltest.MemoryDir(t), "registry.db"), t.TempDir()
	testkit.Must(t, sqltest.CreateDatabase(database))
	for _, name := range names {
		dir := t.TempDir()
		id, err := datadir.EnsureID(dir)
		testkit.Must(t, err)
		pair, err := authority.Issue("test", id, time.Now(), time.Hour)
		testkit.Must(t, err)
		sets := []string{
			"data_dir=" + dir, "node.name=" + name, "cluster.label=test", "registry.url=" + unusedDatabase, "cache.memory.size=64MiB", "cache.disk.size=0",
			"stores.main.type=file", "stores.main.shared=true", "stores.main.path=" + store, "cluster.tls.ca=" + filepath.Join(caDir, "ca.pem"),
			"cluster.tls.cert=" + testkit.TempFile(t, pair.Cert), "cluster.tls.key=" + testkit.TempFile(t, pair.Key),
		}
		for _, listener := range []string{"api", "ops", "peer", "gossip"} {
			sets = append(sets, "listen."+listener+"="+testenv.FreeAddress(t))
		}
		if len(all) > 0 {
			sets = append(sets, "cluster.join=["+all[0].Listen.Gossip+"]")
		}
		c, err := config.Load("", nil, sets)
		testkit.Must(t, err)
		c.Registry.URL = secret.Text("sqlite:" + database) // nodes in one process can share this file
		n, err := node.New(t.Context(), node.Options{Config: c, Log: slog.New(slog.DiscardHandler)})
		testkit.Must(t, err)
		var running sync.WaitGroup
		running.Go(func() { _ = n.Run(t.Context(), context.WithoutCancel(t.Context())) })
		t.Cleanup(running.Wait)
		all = append(all, c)
	}
	return all
}

func TestRenewReachesOnlyConfirmedNodes(t *testing.T) {
	caDir, otherCA := t.TempDir(), t.TempDir()
	nodes := startCluster(t, caDir, "n1", "n2")
	at := " --at " + nodes[0].Listen.Ops
	until := func(line string, want ...string) {
		t.Helper()
		testkit.Eventually(t, func() (bool, string) {
			_, text := runWithReport(t, line+at)
			return testkit.CountLines(text, want...) > 0, text
		})
	}
	isRenewed := func(c config.Config) bool {
		id, _ := datadir.ReadID(c.DataDir)
		i, err := ca.OpenIdentity(ca.Config{CA: c.Cluster.TLS.CA, Cert: c.Cluster.TLS.Cert, Key: c.Cluster.TLS.Key, Label: "test", Node: id})
		testkit.Must(t, err)
		return i.ValidFor() > time.Hour
	}
	until("cluster renew --dir "+caDir, "n2", "expires on")
	wantCommand(t, "cluster renew --dir "+caDir+at, 2, "nothing was renewed")
	wantCommand(t, "cluster init --label test --dir "+otherCA, 0, "")
	wantCommand(t, "cluster renew n1 --dir "+otherCA+at, 1, "another CA has signed")
	wantCommand(t, "cluster renew n9 --dir "+caDir+at, 1, "n9: not renewed")
	until("cluster renew n2 --dir "+caDir, "n2: renewed until")
	if isRenewed(nodes[0]) || !isRenewed(nodes[1]) {
		t.Error("not exactly the named node has a new certificate")
	}
	if until("cluster renew --yes --dir "+caDir, "n1: renewed until"); !isRenewed(nodes[0]) {
		t.Error("--yes has left a node out")
	}

	testService{t: t}.get("http://" + nodes[1].Listen.API + "/v2/images/" + testkit.ID(t) + "/file")
	until("transfers", "n2", "download", "refused") // the other question to all nodes
}
