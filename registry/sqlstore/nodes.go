package sqlstore

import (
	"context"
	"strings"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// storeSep separates the store ids of a node.
const storeSep = "\n"

// notLive is the TTL of a row that only shows that its node uses the database; see insertIdleNode. No step of a clock
// makes such a row live.
const notLive = -100 * 365 * 24 * time.Hour

// SaveHeartbeat stores the row of a node.
func (db *Nodes) SaveHeartbeat(ctx context.Context, n registry.NodeRow) error {
	if err := registry.CheckNodeRow(n); err != nil {
		return err
	}
	values := []any{
		n.Name, n.Zone, n.Gossip, n.Peer, n.API, n.Epoch, n.Role, n.State, strings.Join(n.Stores, storeSep),
		n.Lease.Microseconds(), n.TTL.Microseconds(), n.ID,
	}
	update := "UPDATE glimpse_nodes SET name = ?, zone = ?, gossip = ?, peer = ?, api = ?, epoch = ?, role = ?, state = ?, stores = ?," +
		" lease = ?, ttl = ?, beat = " + db.dialect.CurrentTime() + " WHERE id = ?"

	// Nearly all heartbeats only renew the row of this process.
	usual := engine.Conditions{{SQL: update, Args: values}}
	//mutate:replace TestConformance/sqlite/nodes "epoch = ? AND peer = ?" => "? <> 0 AND ? <> ''"
	usual.Add("epoch = ? AND peer = ?", n.Epoch, n.Peer)
	// A heartbeat without a row in the list of members looks like that of an owner from before the list.
	//mutate:false TestHeartbeatAfterLoadedDumpListsNodeFirst
	if u := db.user.Load(); u != nil {
		usual.Add("EXISTS (SELECT 1 FROM glimpse_members WHERE node = ? AND since > 0)", u.node)
	}
	renewal := usual.Join()
	if done, err := db.pool.TryUpdate(ctx, "node beat", renewal.SQL, renewal.Args...); done || err != nil {
		return err
	}

	_ = db.owners.Attend(ctx) // the services report the result
	return db.write(ctx, "node beat", func(w *writer) error {
		query := "INSERT INTO glimpse_nodes (name, zone, gossip, peer, api, epoch, role, state, stores, lease, ttl, beat, id) VALUES (" +
			engine.Placeholders(11) + ", " + db.dialect.CurrentTime() + ", ?)"
		if c := w.Row("SELECT epoch, peer FROM glimpse_nodes WHERE id = ?"+db.dialect.ForUpdate(), n.ID); c != nil {
			if err := registry.CheckHeartbeat(uint32(c[0].Int()), c[1].String, n); err != nil {
				return err
			}
			query = update
		} else {
			w.owners().waitAgain(n.ID)
		}
		w.Exec(query, values...)
		return nil
	})
}

// insertIdleNode adds a row for a node without heartbeats, and reports whether there was none. A load of the table removes
// the row, so the node notices the load.
func (w ownerList) insertIdleNode(id string) (wasMissing bool) {
	if w.Row("SELECT 1 FROM glimpse_nodes WHERE id = ?", id) != nil {
		return false
	}
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_nodes (id, name, zone, gossip, peer, api, epoch, role, state, stores, lease, ttl, beat)"+
		" VALUES (?, '', '', '', '', '', 0, '', '', '', 0, ?, "+w.db.dialect.CurrentTime()+")", id, notLive.Microseconds())
	return true
}

// nodeColumns are the columns of the table n that parseNode needs.
const nodeColumns = "n.id, n.name, n.zone, n.gossip, n.peer, n.api, n.epoch, n.role, n.state, n.stores, n.lease, n.ttl"

func parseNode(c []engine.Cell) (registry.NodeRow, error) {
	n := registry.NodeRow{
		ID: c[0].String, Name: c[1].String, Zone: c[2].String, Gossip: c[3].String, Peer: c[4].String, API: c[5].String,
		Epoch: uint32(c[6].Int()), Role: c[7].String, State: c[8].String,
		Lease: time.Duration(c[10].Int()) * time.Microsecond, TTL: time.Duration(c[11].Int()) * time.Microsecond,
	}
	if stores := c[9].String; stores != "" {
		n.Stores = strings.Split(stores, storeSep)
	}
	return n, nil
}

// LiveNodes returns the live rows.
func (db *Nodes) LiveNodes(ctx context.Context) ([]registry.NodeRow, error) {
	defer db.pool.Observe("live nodes")()
	all, err := engine.QueryRows(ctx, db.pool, parseNode,
		"SELECT "+nodeColumns+" FROM glimpse_nodes n WHERE beat + ttl > "+db.dialect.CurrentTime()+" ORDER BY id")
	return all, db.pool.Wrap(ctx, "live nodes", err)
}

// RemoveNode removes the row. That of this node only stops being live, and stays until Leave.
func (db *Nodes) RemoveNode(ctx context.Context, id string, epoch uint32) error {
	change, args := "DELETE FROM glimpse_nodes", []any{id, epoch}
	if u := db.user.Load(); u != nil && u.node == id {
		change, args = "UPDATE glimpse_nodes SET ttl = ?", []any{notLive.Microseconds(), id, epoch}
	}
	_, err := db.runStatement(ctx, "node leaves", change+" WHERE id = ? AND epoch <= ?", args...)
	return err
}

// PurgeNodes removes the rows of nodes that failed long ago.
func (db *Nodes) PurgeNodes(ctx context.Context, age time.Duration) (int, error) {
	return db.runStatement(ctx, "purge nodes", "DELETE FROM glimpse_nodes WHERE beat + ttl <= "+db.dialect.CurrentTime()+" AND beat <= "+db.dialect.CurrentTime()+" - ?", age.Microseconds())
}
