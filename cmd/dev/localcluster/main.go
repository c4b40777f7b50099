// Command localcluster runs a cluster of three nodes with a MariaDB on loopback until it is interrupted. Until then, the
// folder glimpse-cluster has their images and configurations, and one for a fourth node that can join.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"glimpse/bench/testenv"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := runCluster(ctx, os.Stdout, folder, clusterNodes(firstPort), func() { <-ctx.Done() })
	stop()
	testenv.Stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "localcluster:", err)
		os.Exit(1)
	}
}

const (
	folder       = "glimpse-cluster"
	firstPort    = 9301 // port of the first node's Image API
	startedNodes = 3    // number of nodes that are started
)

type clusterNode struct{ name, api, ops, peer, gossip string }

// clusterNodes returns the three nodes and the additional one, with the ports in the documentation.
func clusterNodes(port int) (all []clusterNode) {
	for i := range startedNodes + 1 {
		at := func(kind int) string { return fmt.Sprintf("127.0.0.1:%d", port+10*kind+i) }
		all = append(all, clusterNode{fmt.Sprint("n", i+1), at(0), at(1), at(2), at(3)})
	}
	return all
}

// yaml returns the configuration of the node. dir is the folder for its data.
func (m clusterNode) yaml(dir, join, dsn string) string {
	return fmt.Sprintf(`data_dir: %q
node: {name: %s}
listen: {api: %q, ops: %q, peer: %q, gossip: %q}
cluster: {label: local, join: [%q]}
registry: {url: %q}
cache: {memory: {size: 256MiB}, disk: {size: 1GiB}}
stores: {main: {type: file, path: %q, shared: true}}
`, filepath.Join(dir, m.name), m.name, m.api, m.ops, m.peer, m.gossip, join, dsn, filepath.Join(dir, "images"))
}

// runCluster starts the nodes, calls up when they are ready, and stops them afterwards.
func runCluster(ctx context.Context, out io.Writer, dir string, all []clusterNode, up func()) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o755); errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists already: stop the other cluster first; if none is running, delete the folder", dir)
	} else if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	return testenv.RunStandalone(ctx, dir, out, func(t *testenv.Standalone) error {
		dsn := testenv.MariaDB(t)
		config := func(m clusterNode) string { return filepath.Join(dir, m.name+".yaml") }
		for i, m := range all {
			if err := os.WriteFile(config(m), []byte(m.yaml(dir, all[0].gossip, dsn)), 0o600); err != nil {
				return err
			}
			if i < startedNodes {
				testenv.NewGlimpseFromFile(t, config(m), filepath.Join(dir, m.name), m.api, m.ops).Start()
				fmt.Fprintf(out, "%s: http://%s, operations http://%s, %s\n", m.name, m.api, m.ops, config(m))
			}
		}
		fmt.Fprintf(out, `
Show the nodes:
  bin/glimpse cluster status --config %[1]s
Start a fourth node in another terminal, then drain it:
  bin/glimpse serve --config %[2]s
  bin/glimpse cluster drain n4 --config %[2]s
More examples are in docs/clustering.md. Ctrl-C stops the nodes and deletes their images.
`, config(all[0]), config(all[startedNodes]))
		up()
		return nil
	})
}
