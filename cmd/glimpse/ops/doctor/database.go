package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry"
	"glimpse/registry/sqlstore"
)

// checkAccess finds a database server that answers, but refuses a part of the work.
func checkAccess(ctx context.Context, c config.Config, db *sqlstore.DB, tryWrites bool, r *Report) error {
	access, err := db.CheckAccess(ctx, tryWrites)
	if ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		r.Skip("the rights in the database, because a new connection took too long")
		return nil
	}
	if err != nil {
		return err
	}
	switch {
	case access.Full:
		r.Find(diagnosis.DatabaseRefuses, "connections",
			"the database server refuses new connections, because "+access.LimitName+" is reached",
			"raise "+access.LimitName+" on the server, or end the connections of other programs")
	case access.ReadOnly:
		r.Add(diagnosis.ReadOnlyDatabase)
	case len(access.MissingRights) > 0:
		r.Find(diagnosis.DatabaseRefuses, "rights", "the user in registry.url lacks rights in the database ("+strings.Join(access.MissingRights, ", ")+")",
			"GRANT ALL on this database to the user")
	case !tryWrites && access.ConnectionLimit > 0:
		r.Skip("whether the database of a trial accepts writes, while the node does not run")
	}
	nodes, err := db.Nodes.LiveNodes(ctx)
	if err == nil {
		findLowConnectionLimit(access, nodes, c.Registry.MaxOpenConns, r)
	}
	return err
}

// findStuckImages leaves the search to the nodes near the database.
func findStuckImages(ctx context.Context, c config.Config, db *sqlstore.DB, r *Report) {
	if c.Node.Role == "client" || c.Cluster.Edge {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime/4)
	defer cancel()
	switch ids, err := db.Inventory.StuckImages(ctx, 1); {
	case err != nil:
		r.Skip("whether images have been saving for days; glimpse db check lists them")
	case len(ids) > 0:
		r.Find(ImagesStuck, "", "images such as "+ids[0]+" have been saving for more than a day, and no node receives their data",
			"unless a Glance still receives the data, delete these images and upload them again; glimpse db check lists them")
	}
}

// With a limit of usualLimit, and of two connections for each node, the requests of a node only wait for each other in a burst.
const usualLimit = 100

func findLowConnectionLimit(access sqlstore.Access, nodes []registry.NodeRow, maxOpenConns int, r *Report) {
	perNode, needed := maxOpenConns+1, 0
	for _, row := range nodes {
		if row.Role == "client" { // the nodes on hypervisors are rarely busy at the same time
			needed++
		} else {
			needed += perNode
		}
	}
	needed = max(needed, perNode) // a single node has no row
	limit := access.ConnectionLimit
	if limit == 0 || limit >= needed {
		return
	}
	cause := fmt.Sprintf("%s of the database server is %d, and the nodes can need %d connections", access.LimitName, limit, needed)
	if limit >= max(usualLimit, 2*len(nodes)) {
		r.Note(cause + ", so their requests can wait for each other")
		return
	}
	r.Find(diagnosis.DatabaseRefuses, "connections", cause, "raise "+access.LimitName+" on the server, or lower registry.max_open_conns")
}

// largeDatabase is the number of images, also deleted ones, from which lists without indexes are slow.
const largeDatabase = 10_000

// suggestIndexes returns a note for a large database without the indexes of glimpse db optimize.
func suggestIndexes(ctx context.Context, db *sqlstore.DB) []string {
	if needs, _ := db.NeedsOptimize(ctx, largeDatabase); !needs { // other checks report a sick database
		return nil
	}
	return []string{"the database is large, and lacks the indexes for fast image lists: run glimpse db optimize"}
}
