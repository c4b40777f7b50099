package doctor

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// describeAuditPeriod returns a note if the audits can't keep their period, or have not kept it. The estimate assumes
// that all nodes have the rate of this one, and share the work evenly.
func describeAuditPeriod(ctx context.Context, c config.Config, db *sqlstore.DB) string {
	const day = 24 * time.Hour
	period := c.Audit.StorePeriod
	if period == 0 || c.Node.Role == "client" || c.Cluster.Edge {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime/4)
	defer cancel()
	nodes, nodesErr := db.Nodes.LiveNodes(ctx)
	load, err := db.Audits.MeasureAudits(ctx, period+max(period/10, day))
	if err = cmp.Or(nodesErr, err); err != nil {
		return fmt.Sprintf("the real period of the audits was not computed (%v)", err)
	}
	nodes = slices.DeleteFunc(nodes, func(n registry.NodeRow) bool { return n.Role == "client" })
	share := load.Bytes / float64(max(len(nodes), 1))
	key, rate := "services.store-auditor.bytes_per_second", float64(c.Services.Limits()["store-auditor"].BytesPerSecond)
	if rate == 0 {
		key, rate = "audit.store_rate", float64(c.Audit.StoreRate)
	}
	var seconds float64
	remedy := "raise " + key + " or audit.store_period, or add nodes"
	switch {
	case rate > 0 && share/rate > period.Seconds():
		seconds = share / rate
	case load.Late > load.Bytes/10:
		seconds, remedy = load.Oldest.Seconds(), "look for nodes that are paused or busy, or that reach a large store alone"
	default:
		return ""
	}
	return fmt.Sprintf("the audit of all stores takes %.1f days, and audit.store_period is %.1f days. "+
		"Each node would have to read %.0f MiB/s: %s",
		seconds/day.Seconds(), period.Seconds()/day.Seconds(), math.Ceil(share/period.Seconds()/(1<<20)), remedy)
}
