package sqlstore

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"time"
)

// A copy of the database has the list of owners of the original, and a cloned machine also has the id of an owner. So
// a node is an owner only at its place: on its host, and with the address at which it finds the database. The list
// records that in further rows. To earlier versions, they are nodes that have stopped, which owners admit as usual.
//
//	NODE at PLACE  the seat of a node. It waits and is confirmed together with the node
//	heir HASH      an owner has stopped cleanly. A new node may follow if the place and the birth are the same
//	claim HASH     an operator has claimed the database. The next node that starts becomes an owner, and removes the row
const (
	seatInfix   = " at "
	heirPrefix  = "heir "
	claimPrefix = "claim "
	hashLength  = 16

	isSeat  = "node LIKE '%" + seatInfix + "%'"
	isClaim = "node LIKE '" + claimPrefix + "%'"
	// isNode selects the rows of nodes, whose ids have no space.
	isNode = "node NOT LIKE '% %'"

	// oldestSetting is a time before which no image of the owners was created. Older images come from a dump of
	// Glance's tables, which leaves the list as it is.
	oldestSetting  = "oldest_image"
	hasOlderImages = "(SELECT MIN(created_at) FROM images) <" +
		" (SELECT value FROM glimpse_setting WHERE name = '" + oldestSetting + "')"
)

// Host is where a process runs.
type Host struct {
	// ID is different on a clone of the host. "": unknown.
	ID string
	// IsDeployment says that the id stands for all nodes of one deployment, which need no lasting data folders.
	IsDeployment bool
}

func shortHash(parts ...any) string {
	return fmt.Sprintf("%.*x", hashLength/2, sha256.Sum256(fmt.Appendf(nil, "%#v", parts)))
}

func (db *Owners) newUser(node string) *user {
	where, name := db.pool.Place()
	return &user{node: node, place: shortHash(db.config.Host.ID, where, name), began: time.Now()}
}

// seat returns the row of the seat, or "" for another node, whose place is unknown.
func (u *user) seat() string {
	if u.place == "" {
		return ""
	}
	return u.node + seatInfix + u.place
}

func (w ownerList) birth() int64 { return w.db.birth(w.Ctx, w) }

func (w ownerList) heirRow(u *user) string { return heirPrefix + shortHash(u.place, w.birth()) }

// claimRow has no place, because the command may run on another host than the nodes.
func (w ownerList) claimRow() string {
	_, name := w.db.pool.Place()
	return claimPrefix + shortHash(name, w.birth())
}

func (w ownerList) hasOwnerRow(condition string, args ...any) bool {
	return w.Row("SELECT 1 FROM glimpse_members WHERE confirmed = 1 AND "+condition+" LIMIT 1", args...) != nil
}

// isKnown reports whether the node has been an owner at its present place.
func (w ownerList) isKnown(u *user) bool {
	if w.hasOwnerRow("node = ?", u.seat()) {
		return true
	}
	//mutate:replace TestOnlyItsDeploymentReplacesKilledNode w.db.config.Host.IsDeployment && =>
	if w.db.config.Host.IsDeployment && w.hasOwnerRow("node LIKE ?", "%"+seatInfix+u.place) {
		return true
	}
	//mutate:false TestKnownNodeDeletesOnlyAtItsPlace
	if w.Row("SELECT 1 FROM glimpse_members WHERE node LIKE ? LIMIT 1", u.node+seatInfix+"%") != nil {
		return false
	}
	// An owner of an earlier version has no seat. A copy is born after the last sign of life of that node.
	//mutate:replace TestUpgradeNeedsNoClaimUnlessOnACopy w.birth() => int64(0)
	born := w.birth()
	return w.hasOwnerRow("node = ? AND (since = 0 OR ABS(since) >= ?"+
		" OR node IN (SELECT id FROM glimpse_nodes WHERE beat >= ?))", u.node, born, born)
}

// mayTakeOver reports whether a process that starts needs no word of a running owner.
func (w ownerList) mayTakeOver(u *user) bool {
	if w.Row("SELECT 1 FROM images LIMIT 1") == nil && w.Row("SELECT 1 FROM glimpse_uploads LIMIT 1") == nil &&
		w.isAbandoned() { // a new cloud
		return true
	}
	// A trial must not become the owner of a dump: its deletions would follow as soon as the setting is gone.
	//mutate:false TestTrialDoesNotReplaceStoppedNode
	if w.db.config.Trial {
		return false
	}
	if w.hasOwnerRow("node = ?", w.claimRow()) {
		return true
	}
	born := w.birth()
	//mutate:false TestOnlyItsDeploymentReplacesKilledNode
	if born == 0 || !w.isAbandoned() {
		return false
	}
	//mutate:false TestNewNodeFollowsCleanStopOnlyInTheSameDatabase
	if w.hasOwnerRow(isSeat) {
		return w.hasOwnerRow("node = ?", w.heirRow(u))
	}
	// Earlier versions name no heir. A copy is born after their stop.
	return w.hasOwnerRow(isNode+" AND (since = 0 OR -since > ?)", born+time.Second.Microseconds()) ||
		w.hasStoppedCluster()
}

// takeSeat records that the node runs at its place, as an owner or waiting.
func (w ownerList) takeSeat(u *user, isOwner bool) {
	w.saveRow(u.node, isOwner, w.listTime())
	w.saveRow(u.seat(), isOwner, 0) // 0: no owner removes the row because of its age
}

// settleSeat removes what would let a copy pass for the database of this owner.
func (w ownerList) settleSeat(u *user) {
	w.Exec("DELETE FROM glimpse_members WHERE "+isClaim+" OR node LIKE ? AND node <> ?", u.node+seatInfix+"%", u.seat())
	w.noteOldestImage()
}

func (w ownerList) saveRow(name string, confirmed bool, since int64) {
	w.Exec("INSERT INTO glimpse_members (node, confirmed, since) VALUES (?, ?, ?)"+
		w.db.dialect.OnDuplicateKey("node", "confirmed = ?, since = ?"), name, confirmed, since, confirmed, since)
}

// removeEmptySeats removes the seats of the nodes that have left the list.
func (w ownerList) removeEmptySeats() {
	// MySQL reads the table of a DELETE only through a copy, which DISTINCT enforces.
	w.Exec("DELETE FROM glimpse_members WHERE " + isSeat + " AND SUBSTR(node, 1, LENGTH(node) - " +
		strconv.Itoa(len(seatInfix)+hashLength) + ")" +
		" NOT IN (SELECT node FROM (SELECT DISTINCT node FROM glimpse_members) m)")
}

// noteOldestImage creates oldestSetting if it is missing.
func (w ownerList) noteOldestImage() {
	oldest := w.Now()
	if first := w.Value("SELECT MIN(created_at) FROM images"); first.Valid {
		created, err := first.Time()
		if err != nil { // an invalid time of a Glance: nothing is older
			return
		}
		if created.Before(oldest) {
			oldest = created
		}
	}
	// The databases compare texts or times, with or without fractions. One second less is right for all of them.
	w.Exec(w.db.dialect.InsertIgnore()+" glimpse_setting (name, value) VALUES (?, ?)",
		oldestSetting, oldest.UTC().Add(-time.Second).Format(time.DateTime))
}
