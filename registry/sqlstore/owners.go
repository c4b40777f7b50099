package sqlstore

import (
	"cmp"
	"context"
	"errors"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// A copy of the database refers to the data of the original. No database can know that it is a copy, so:
//
//  1. Only the nodes that the database lists as its owners delete stored data, and only at their places; see seats.go.
//  2. A node that starts becomes an owner in a new cloud, or as the heir of owners that have stopped cleanly.
//  3. Every other node waits until an owner works with this database, or until an operator claims the database.
//
// The list is the table glimpse_members, so a loaded dump replaces it. Each transaction that permits a deletion reads the list.
// The first form of the list had no seal and no times of stops.
// Databases still have its rows, which explains the columns:
//
//	confirmed  1: an owner; 0: the node waits
//	since      positive: the time since which the node runs or waits; negative: the time of its stop;
//	           0: a stop without a time

const (
	// restoredMember marks a restored database until a claim. With this row, old heartbeats and uploads name no owners.
	restoredMember = "restored"

	// sealPrefix begins the row that ties the list to the cluster secret. So the list of one database does not count for the
	// tables of another one, for example after a dump without this table. The row looks like an owner that has stopped.
	sealPrefix = "database "
	isSeal     = "node LIKE '" + sealPrefix + "%'"

	// ownerBeatsAfter selects the heartbeats of owners. A time completes the text.
	ownerBeatsAfter = "FROM glimpse_nodes n JOIN glimpse_members o ON o.node = n.id WHERE o.confirmed = 1 AND n.beat > "

	// seemsToRun selects the rows that keep a new node from becoming an owner. In the first form of the list, a row
	// can say that a running node has stopped, so later heartbeats count too.
	seemsToRun = "(since > 0 OR node IN (SELECT n.id FROM glimpse_nodes n WHERE n.beat > -glimpse_members.since))"

	// silenceTime is longer than two intervals between the heartbeats of a node, or between its calls of Attend.
	silenceTime = 7 * time.Second
	// stoppedAge is the time for which an owner that has stopped stays in the list.
	stoppedAge = 30 * 24 * time.Hour
)

// user is the process that uses the database. Without a user, the list is not checked.
type user struct {
	node    string
	place   string // "": unknown; see seats.go
	began   time.Time
	command bool
	since   int64 // of a command, which has no row
}

// ownerList is the list of owners within a transaction.
type ownerList struct {
	*engine.Tx
	db *core
}

func (w *writer) owners() ownerList { return ownerList{w.Tx, w.db} }

func (db *Owners) withList(ctx context.Context, op string, fn func(ownerList) error) error {
	return db.write(ctx, op, func(w *writer) error { return fn(w.owners()) })
}

// Join adds a node to the list when it starts, after the cluster secret exists. On a full disk, a known node serves images,
// and Attend does the rest later.
func (db *Owners) Join(ctx context.Context, node string) error {
	u := db.newUser(node)
	db.user.Store(u)
	err := db.withList(ctx, "join", func(w ownerList) error {
		w.openList()
		isOwner := w.isKnown(u) || w.mayTakeOver(u)
		if w.takeSeat(u, isOwner); isOwner && !db.config.Trial {
			w.settleSeat(u)
		}
		w.insertIdleNode(node)
		return nil
	})
	var known bool
	if err != nil && db.pool.IsDiskFull(err) &&
		db.pool.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM glimpse_members WHERE node = ?)", node).Scan(&known) == nil && known {
		return nil
	}
	return err
}

// Visit is Join for a command with the data folder of a node. The command does not enter the list, and changes nothing for the
// nodes. It may delete if this node is an owner or would become one, or after a heartbeat of an owner.
func (db *Owners) Visit(ctx context.Context, node string, writes bool) error {
	u := db.newUser(node)
	u.command = true
	err := db.withList(ctx, "visit", func(w ownerList) error {
		if writes && !w.hasOwners() { // otherwise the uploads of the command would later look like those of a node
			w.openList()
		}
		u.since = w.listTime()
		return nil
	})
	db.user.Store(u)
	return err
}

// Attend keeps the list up to date, and returns the result of CheckMember. A node calls it every registry.AttendInterval.
func (db *Owners) Attend(ctx context.Context) error {
	u := db.user.Load()
	if u == nil {
		return nil
	}
	done := db.pool.Observe("attend")
	s, err := db.readStanding(ctx, db.pool, u)
	done()
	if err != nil {
		return db.pool.Wrap(ctx, "attend", err)
	}
	if s.isAsked {
		db.questions.NoteQuestion()
	}
	if s.isUpToDate(db.config.Trial) {
		return db.refuseDeletion(u, s)
	}
	return db.checkAfter(ctx, "attend", func(w ownerList) { w.attend(u) })
}

// CheckMember returns the reason why this process must not delete stored data now. It permits nothing: ReapUpload checks again.
func (db *Owners) CheckMember(ctx context.Context) error {
	if u := db.user.Load(); u != nil && !u.command {
		return db.Attend(ctx)
	}
	return db.checkAfter(ctx, "check member", func(ownerList) {})
}

// checkAfter commits the changes of fn, also if the process must not delete.
func (db *Owners) checkAfter(ctx context.Context, op string, fn func(ownerList)) (refusal error) {
	err := db.withList(ctx, op, func(w ownerList) error {
		fn(w)
		refusal = w.checkDeleter()
		return nil
	})
	return cmp.Or(err, refusal)
}

// checkDeleter is the condition for every deletion of stored data.
func (w ownerList) checkDeleter() error {
	u := w.db.user.Load()
	//mutate:replace registry/delegate.TestCallerReadsItsOwnPermissionToDelete isCall && => isCall && false &&
	if c, isCall := registry.CallOf(w.Ctx); isCall && u != nil {
		u = &user{node: c.Node}
	}
	s := w.standing(u)
	if u != nil && u.command && !s.confirmed {
		s.confirmed = w.hasOwnerBeatAfter(u.since) || w.isKnown(u) || w.mayTakeOver(u)
	}
	return cmp.Or(w.Err(), w.db.refuseDeletion(u, s))
}

// attend writes only if something has changed; see standing.isUpToDate.
func (w ownerList) attend(u *user) {
	//mutate:false TestRandomClouds
	if w.insertIdleNode(u.node) {
		w.waitAgain(u.node)
	}
	switch s := w.standing(u); {
	case !s.hasSeat: // a dump was loaded
		w.takeSeat(u, w.isKnown(u))
	case !s.runs: // the same, or a claim, or another node took this one for dead
		w.takeSeat(u, s.confirmed)
	case s.metOwner: // owners of earlier versions admit nobody
		w.takeSeat(u, true)
	}
	s := w.standing(u)
	if w.db.config.Trial || !s.isOwner() {
		return
	}
	w.settleSeat(u)
	if !s.hasSeal { // the list has its first form
		w.openList()
	}
	if s.othersWait {
		w.admitWaiting()
	}
	if s.needsMark { // the holds of earlier versions, too
		w.db.markHolds(w.Tx)
	}
}

// Leave records a clean stop. An owner also admits the nodes that wait, and records the end of those that have failed. Otherwise
// one crash would keep all later nodes from replacing the cluster.
func (db *Owners) Leave(ctx context.Context) error {
	u := db.user.Load()
	if u == nil {
		return nil
	}
	return db.withList(ctx, "leave", func(w ownerList) error {
		w.openList()
		w.attend(u)
		now := w.listTime()
		if !db.config.Trial && w.standing(u).isOwner() {
			w.listNodes("SELECT id FROM glimpse_nodes", now)
			// A node without heartbeats still reports its cache. If it was only silent, Attend corrects the row.
			w.Exec("UPDATE glimpse_members SET since = ? WHERE "+seemsToRun+" AND node NOT IN (SELECT id FROM glimpse_nodes WHERE beat > ?)"+
				" AND node NOT IN (SELECT c.node FROM glimpse_caching_nodes c WHERE c.expires > ?"+
				" AND c.node NOT IN (SELECT id FROM glimpse_nodes WHERE ttl >= 0))", -now, now-silenceTime.Microseconds(), now)
			w.Exec("DELETE FROM glimpse_members WHERE since < 0 AND since > ? AND NOT "+isSeal, stoppedAge.Microseconds()-now)
			w.removeEmptySeats()
			w.saveRow(w.heirRow(u), true, -now)
		}
		w.Exec("UPDATE glimpse_members SET since = ? WHERE node = ?", -now, u.node)
		w.Exec("DELETE FROM glimpse_nodes WHERE id = ? AND ttl < 0", u.node)
		return nil
	})
}

// Claim makes all nodes of this database owners, or else the next node that starts. It also declares the tables
// complete. It returns the number of nodes that waited.
func (db *Owners) Claim(ctx context.Context) (nodes int, err error) {
	err = db.withList(ctx, "claim", func(w ownerList) error {
		w.Exec("DELETE FROM glimpse_members WHERE " + isSeal)
		w.openList()
		now := w.listTime()
		w.listNodes("SELECT id FROM glimpse_nodes", now)
		// The nodes that run will correct their rows, except in the first form of the list.
		w.Exec("UPDATE glimpse_members SET since = ? WHERE "+isNode+" AND (confirmed = 1"+
			" OR node IN (SELECT id FROM glimpse_nodes)"+
			" OR node NOT IN (SELECT node FROM glimpse_caching_nodes WHERE expires > ?))", -now, now)
		nodes = w.admitWaiting()
		w.saveRow(w.claimRow(), true, -now)
		w.Exec("DELETE FROM glimpse_setting WHERE name = ?", oldestSetting)
		w.noteOldestImage()
		acceptHolds(w.Tx)
		return nil
	})
	return nodes, err
}

// CheckOwners returns the reason why nodes of this database delete no stored data, or nil if no node waits.
func (db *Owners) CheckOwners(ctx context.Context) (reason, err error) {
	err = db.withList(ctx, "check owners", func(w ownerList) error {
		reason = w.checkDeleter()
		if reason != nil && !errors.Is(reason, registry.ErrCopiedDatabase) {
			return nil
		}
		reason = nil
		since := w.Value("SELECT MAX(ABS(since)) FROM glimpse_members WHERE confirmed = 0")
		if w.standing(nil).isForeign || since.Valid && !w.hasOwnerBeatAfter(since.Int()) {
			reason = registry.ErrCopiedDatabase
		}
		return nil
	})
	return reason, err
}

// openList creates the list, and locks it by a change of the seal, which other servers of a Galera cluster notice too. So a
// node can't begin to wait for an owner that stops at the same moment.
func (w ownerList) openList() {
	now := w.listTime()
	if w.Exec("UPDATE glimpse_members SET since = ? WHERE "+isSeal, -now) > 0 {
		return
	}
	// Earlier versions had no list, so their heartbeats and uploads name the owners. A backup lacks their places.
	isRestored := w.Row("SELECT 1 FROM glimpse_members WHERE node = ?", restoredMember) != nil
	//mutate:replace TestRestoredDatabaseNeedsClaimAlsoForItsNodes !isRestored => (!isRestored || true)
	if !w.hasOwners() && !w.hasStoppedCluster() && !isRestored {
		w.listNodes("SELECT id FROM glimpse_nodes WHERE ttl >= 0", now)
		w.listNodes("SELECT DISTINCT node FROM glimpse_uploads WHERE LENGTH(node) <= 64", now)
	}
	seal := sealOf(w.Value("SELECT value FROM glimpse_setting WHERE name = 'secret'").String)
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_members (node, confirmed, since) VALUES (?, 1, ?)", seal, -now)
}

// hasStoppedCluster reports whether all nodes have stopped together, in the first form of the list. Each has removed
// the others from the list, and itself from the table of nodes, but its last report remains.
func (w ownerList) hasStoppedCluster() bool {
	return w.Value("SELECT NOT EXISTS (SELECT 1 FROM glimpse_nodes) AND EXISTS (SELECT 1 FROM glimpse_caching_nodes n" +
		" JOIN glimpse_cache_counters c ON c.value = n.expires AND c.name = " + counterOfNode + ")").Bool()
}

// listNodes adds the nodes that a query returns as running owners, unless the list has them.
func (w ownerList) listNodes(query string, now int64) {
	ids, _ := engine.QueryStrings(w.Ctx, w, query) // an error has ended the transaction
	for _, id := range ids {
		w.Exec(w.db.dialect.InsertIgnore()+" glimpse_members (node, confirmed, since) VALUES (?, 1, ?)", id, now)
	}
}

// waitAgain is called after a load of the table of nodes. Its heartbeats were sent to another database.
func (w ownerList) waitAgain(node string) {
	w.Exec("UPDATE glimpse_members SET since = ? WHERE node = ? AND confirmed = 0", w.listTime(), node)
}

func (w ownerList) admitWaiting() (nodes int) {
	w.Exec("DELETE FROM glimpse_members WHERE node = ?", restoredMember)
	nodes = int(w.Exec("UPDATE glimpse_members SET confirmed = 1 WHERE confirmed = 0 AND " + isNode))
	w.Exec("UPDATE glimpse_members SET confirmed = 1 WHERE confirmed = 0")
	return nodes
}

// listTime returns the time for the list. The clock of a copy may be behind that of the original, so all heartbeats in the table
// count as earlier.
func (w ownerList) listTime() int64 {
	//mutate:replace TestCopyWithSlowClockIsNoticed UNION ALL SELECT beat => UNION ALL SELECT 0
	return w.Value("SELECT MAX(t) FROM (SELECT " + w.db.dialect.CurrentTime() + " AS t UNION ALL SELECT beat FROM glimpse_nodes) s").Int()
}

func (w ownerList) hasOwners() bool {
	return w.Row("SELECT 1 FROM glimpse_members WHERE confirmed = 1 LIMIT 1") != nil
}

// isAbandoned reports whether no node waits, and no node runs as far as the database knows. An old stop has no time.
// It came after a row that is notLive, because only later versions write such rows, and their start replaces the stop.
func (w ownerList) isAbandoned() bool {
	return w.Row("SELECT 1 FROM glimpse_members WHERE confirmed = 0 OR since > 0 LIMIT 1") == nil &&
		w.Row("SELECT 1 FROM glimpse_nodes n LEFT JOIN glimpse_members m ON m.node = n.id WHERE n.beat > -COALESCE(m.since, 0)"+
			" AND (n.ttl >= 0 OR m.since IS NULL OR m.since <> 0) LIMIT 1") == nil
}

func (w ownerList) hasOwnerBeatAfter(since int64) bool {
	return w.Row("SELECT 1 "+ownerBeatsAfter+"? LIMIT 1", since) != nil
}
