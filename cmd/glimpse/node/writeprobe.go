package node

import (
	"context"
	"sync/atomic"
	"time"

	"glimpse/registry/base/pause"
)

const (
	writeProbeInterval, writeProbeTimeout = 10 * time.Second, 5 * time.Second
	// hangingWrites is the number of timeouts in a row that show a database that finishes no writes.
	hangingWrites = 3
)

// writeWatch finds a database that holds all commits. A node of a cluster has its heartbeat for that.
type writeWatch struct{ timeouts atomic.Int32 }

func (w *writeWatch) run(ctx context.Context, write func(context.Context) error) {
	for pause.For(ctx, writeProbeInterval) == nil {
		limited, cancel := context.WithTimeout(ctx, writeProbeTimeout)
		if err := write(limited); err != nil && limited.Err() != nil {
			w.timeouts.Add(1)
		} else {
			w.timeouts.Store(0)
		}
		cancel()
	}
}

func (w *writeWatch) hangs() bool { return w.timeouts.Load() >= hangingWrites }

func (n *Node) watchWrites() {
	if n.cluster == nil {
		n.inBackground(func(ctx context.Context) { n.writes.run(ctx, n.probeWrite) })
	}
}

// probeWrite spares a server that is known to take no writes.
func (n *Node) probeWrite(ctx context.Context) error {
	reachable, _ := n.db.Reachable()
	if readOnly, _ := n.db.ReadOnly(); readOnly || !reachable {
		return nil
	}
	return n.db.Nodes.ProbeWrite(ctx, n.id)
}
