package sqlstore

import (
	"context"
	"strings"
	"time"

	"glimpse/registry"
)

// storeSep separates the store ids of a node.
const storeSep = "\n"

// notLive is the TTL of a row that only shows that its node uses the database; see insertIdleNode. No step of a clock
// makes such a row live.
const notLive = -100 * 365 * 24 * time.Hour

// SaveHeartbeat stores the row of a node.
func (db *DB) SaveHeartbeat(ctx context.Context, n registry.NodeRow) error {
	if err := registry.CheckNodeRow(n); err != nil {
		return err
	}
	values := []any{
		n.Name, n.Zone, n.Gossip, n.Peer, n.API, n.Epoch, n.Role, n.State, strings.Join(n.Stores, storeSep),
		n.Lease.Microseconds(), n.TTL.Microseconds(), n.ID,
	}
	update := "UPDATE glimpse_nodes SET name = ?, zone = ?, gossip = ?, peer = ?, api = ?, epoch = ?, role = ?, state = ?, stores = ?," +
		" lease = ?, ttl = ?, beat = " + db.dialect.currentTime() + " WHERE id = ?"

	// Nearly all heartbeats only renew the row of this process.
	usual := conditions{{update, values}}
	//mutate:replace TestConformance/sqlite/nodes "epoch = ? AND peer = ?" => "? <> 0 AND ? <> ''"
	usual.add("epoch = ? AND peer = ?", n.Epoch, n.Peer)
	// Nodes of 0.3.0 trust the heartbeat of every node that the list of members lacks.
	//mutate:false TestHeartbeatAfterLoadedDumpListsNodeFirst
	if u := db.user.Load(); u != nil {
		usual.add("EXISTS (SELECT 1 FROM glimpse_members WHERE node = ? AND since > 0)", u.node)
	}
	renewal := usual.join()
	if done, err := db.tryUpdate(ctx, "node beat", renewal.sql, renewal.args...); done || err != nil {
		return err
	}

	_ = db.Attend(ctx) // the services report the result
	return db.write(ctx, "node beat", func(w *writer) error {
		query := "INSERT INTO glimpse_nodes (name, zone, gossip, peer, api, epoch, role, state, stores, lease, ttl, beat, id) VALUES (" +
			placeholders(11) + ", " + db.dialect.currentTime() + ", ?)"
		if c := w.row("SELECT epoch, peer FROM glimpse_nodes WHERE id = ?"+db.dialect.forUpdate(), n.ID); c != nil {
			if err := registry.CheckHeartbeat(uint32(c[0].int()), c[1].String, n); err != nil {
				return err
			}
			query = update
		} else {
			w.waitAgain(n.ID)
		}
		w.exec(query, values...)
		return nil
	})
}

// insertIdleNode adds a row for a node without heartbeats, and reports whether there was none. A load of the table removes
// the row, so the node notices the load. Nodes of 0.3.0 also remove all members without such a row.
func (w *writer) insertIdleNode(id string) (wasMissing bool) {
	if w.row("SELECT 1 FROM glimpse_nodes WHERE id = ?", id) != nil {
		return false
	}
	w.exec(w.db.dialect.insertIgnore()+" glimpse_nodes (id, name, zone, gossip, peer, api, epoch, role, state, stores, lease, ttl, beat)"+
		" VALUES (?, '', '', '', '', '', 0, '', '', '', 0, ?, "+w.db.dialect.currentTime()+")", id, notLive.Microseconds())
	return true
}

// nodeColumns are the columns of the table n that parseNode needs.
const nodeColumns = "n.id, n.name, n.zone, n.gossip, n.peer, n.api, n.epoch, n.role, n.state, n.stores, n.lease, n.ttl"

func parseNode(c []cell) (registry.NodeRow, error) {
	n := registry.NodeRow{
		ID: c[0].String, Name: c[1].String, Zone: c[2].String, Gossip: c[3].String, Peer: c[4].String, API: c[5].String,
		Epoch: uint32(c[6].int()), Role: c[7].String, State: c[8].String,
		Lease: time.Duration(c[10].int()) * time.Microsecond, TTL: time.Duration(c[11].int()) * time.Microsecond,
	}
	if stores := c[9].String; stores != "" {
		n.Stores = strings.Split(stores, storeSep)
	}
	return n, nil
}

// LiveNodes returns the live rows.
func (db *DB) LiveNodes(ctx context.Context) ([]registry.NodeRow, error) {
	defer db.observe("live nodes")()
	all, err := queryRows(ctx, db.pool, parseNode,
		"SELECT "+nodeColumns+" FROM glimpse_nodes n WHERE beat + ttl > "+db.dialect.currentTime()+" ORDER BY id")
	return all, db.wrap(ctx, "live nodes", err)
}

// RemoveNode removes the row. That of this node only stops being live, and stays until Leave.
func (db *DB) RemoveNode(ctx context.Context, id string, epoch uint32) error {
	change, args := "DELETE FROM glimpse_nodes", []any{id, epoch}
	if u := db.user.Load(); u != nil && u.node == id {
		change, args = "UPDATE glimpse_nodes SET ttl = ?", []any{notLive.Microseconds(), id, epoch}
	}
	_, err := db.runStatement(ctx, "node leaves", change+" WHERE id = ? AND epoch <= ?", args...)
	return err
}

// PurgeNodes removes the rows of nodes that failed long ago.
func (db *DB) PurgeNodes(ctx context.Context, age time.Duration) (int, error) {
	return db.runStatement(ctx, "purge nodes", "DELETE FROM glimpse_nodes WHERE beat + ttl <= "+db.dialect.currentTime()+" AND beat <= "+db.dialect.currentTime()+" - ?", age.Microseconds())
}
