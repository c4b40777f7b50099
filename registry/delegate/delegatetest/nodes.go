// Package delegatetest connects the services of package delegate within one process.
package delegatetest

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"glimpse/registry"
	"glimpse/registry/delegate"
)

// Far is the round trip of a node that needs a delegate.
const Far = 150 * time.Millisecond

// Cluster has its own node table. The zero value has no nodes.
type Cluster struct {
	mu    sync.Mutex
	rows  []registry.NodeRow
	nodes sync.Map // *delegate.Service by id
}

type database struct {
	registry.Calls
	cluster *Cluster
	trip    time.Duration
}

func (d database) RoundTrip() time.Duration   { return d.trip }
func (database) Reachable() (bool, time.Time) { return true, time.Time{} }
func (database) ReadOnly() (bool, time.Time)  { return false, time.Time{} }

func (d database) LiveNodes(context.Context) ([]registry.NodeRow, error) {
	d.cluster.mu.Lock()
	defer d.cluster.mu.Unlock()
	return slices.Clone(d.cluster.rows), nil
}

// Start starts a node. Define the operations of the near nodes before you start a far one.
func (c *Cluster) Start(t *testing.T, id string, db registry.Calls, trip time.Duration, changes ...func(*delegate.Config)) *delegate.Service {
	cfg := delegate.Config{
		Self: id, Epoch: func() uint32 { return 1 }, Database: database{db, c, trip}, MayBeFar: true, IsMember: func(string) bool { return true },
		MaxQuestion: 128 << 10, Log: slog.New(slog.DiscardHandler),
		Ask: func(_ context.Context, n registry.NodeRow, question []byte) ([]byte, error) {
			other, _ := c.nodes.Load(n.ID)
			return other.(*delegate.Service).Answer(t.Context(), id, question) // the values of a context don't travel
		},
	}
	for _, change := range changes {
		change(&cfg)
	}
	s := delegate.New(cfg)
	c.nodes.Store(id, s)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rows = append(c.rows, registry.NodeRow{ID: id, Epoch: 1})
	var running sync.WaitGroup
	running.Go(func() { s.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return s
}
