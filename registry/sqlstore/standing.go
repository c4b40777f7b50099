package sqlstore

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"glimpse/registry"
	"glimpse/registry/sqlstore/internal/engine"
)

// standing is what the rules of owners.go and halfloaded.go need to know about one node. Every node reads its standing every few
// seconds, so one statement reads it, from a constant number of rows.
type standing struct {
	hasNodeRow bool // in glimpse_nodes
	runs       bool // the list of members has the node as running
	hasSeat    bool // at the place of the node
	confirmed  bool // the node and its seat
	metOwner   bool // the node waits, and an owner has sent a heartbeat since then
	othersWait bool
	hasSeal    bool
	isForeign  bool // the list belongs to other settings or to other images
	needsMark  bool // hosts hold images, and markHolds has not recorded that yet
	halfLoaded bool
	isAsked    bool // a command has a question for the nodes
}

func (db *core) readStanding(ctx context.Context, q engine.Querier, u *user) (standing, error) {
	u = cmp.Or(u, &user{})
	c, err := engine.QueryRow(ctx, q, "SELECT EXISTS (SELECT 1 FROM glimpse_nodes WHERE id = ?), m.since > 0, m.confirmed,"+
		" CASE WHEN m.confirmed = 0 THEN EXISTS (SELECT 1 "+ownerBeatsAfter+"m.since) END,"+
		" EXISTS (SELECT 1 FROM glimpse_members WHERE confirmed = 0),"+
		" seals.lowest, seals.highest, (SELECT value FROM glimpse_setting WHERE name = 'secret'),"+
		" EXISTS (SELECT 1 FROM glimpse_holds) AND NOT "+hasHoldsSetting+", "+isHalfLoaded+
		", EXISTS (SELECT 1 FROM glimpse_setting WHERE "+isQuestionRow+"), "+hasOlderImages+
		", (SELECT confirmed FROM glimpse_members WHERE node = ?)"+
		" FROM (SELECT MIN(node) AS lowest, MAX(node) AS highest FROM glimpse_members WHERE "+isSeal+") seals"+
		" LEFT JOIN glimpse_members m ON m.node = ?", u.node, cmp.Or(u.seat(), u.node), u.node)
	if err != nil || c == nil {
		return standing{}, err
	}
	lowest, highest, own := c[5], c[6], sealOf(c[7].String)
	//mutate:replace TestListOfOtherDatabaseDoesNotCount lowest.Valid && => false &&
	foreignSeal := lowest.Valid && (lowest.String != own || highest.String != own)
	return standing{
		hasNodeRow: c[0].Bool(), runs: c[1].Bool(), metOwner: c[3].Bool(), othersWait: c[4].Bool(),
		hasSeal: lowest.Valid, needsMark: c[8].Bool(), halfLoaded: c[9].Bool(),
		isAsked: c[10].Bool(), hasSeat: c[12].Valid,
		//mutate:replace TestImagesFromADumpOfGlanceNeedAClaim || c[11].Bool() =>
		isForeign: foreignSeal || c[11].Bool(),
		//mutate:replace TestKnownNodeDeletesOnlyAtItsPlace && c[12].Bool() =>
		confirmed: c[2].Bool() && c[12].Bool(),
	}, nil
}

func (w ownerList) standing(u *user) standing {
	s, _ := w.db.readStanding(w.Ctx, w, u) // an error has ended the transaction
	return s
}

func sealOf(secret string) string {
	sum := sha256.Sum256([]byte(sealPrefix + secret))
	return fmt.Sprintf("%s%x", sealPrefix, sum[:8])
}

//mutate:replace TestCommandDoesNotTrustListOfOtherDatabase && !s.isForeign =>
func (s standing) isOwner() bool { return s.confirmed && !s.isForeign }

// isUpToDate reports whether attend would write nothing.
func (s standing) isUpToDate(trial bool) bool {
	//mutate:false TestRandomClouds
	if !s.hasNodeRow || !s.hasSeat || !s.runs || s.metOwner {
		return false
	}
	return trial || !s.isOwner() || s.hasSeal && !s.othersWait && !s.needsMark
}

// refuseDeletion returns the reason why a process with this standing must not delete stored data, or nil.
func (db *core) refuseDeletion(u *user, s standing) error {
	//mutate:false TestEmptyTablePausesDeletions
	if s.halfLoaded {
		return registry.ErrHalfLoaded
	}
	if db.config.Trial {
		return registry.ErrTrial
	}
	//mutate:true TestRandomClouds
	if u == nil || s.isOwner() {
		return nil
	}
	if time.Since(u.began) < silenceTime {
		return registry.ErrUnconfirmed
	}
	if db.apart.Load() {
		return registry.ErrOtherDatabase
	}
	return registry.ErrCopiedDatabase
}
