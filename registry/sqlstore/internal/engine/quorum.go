package engine

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"
)

// A member of a replication group without quorum accepts connections, and keeps each causal read waiting until the quorum is
// back. The session stays on the server even after its client has left, so repeated probes would use up max_connections. The
// tables about the group need rights that Glance's account lacks. But every account sees its own waiting sessions.

// ErrNoQuorum names two causes, because a node can't tell a missing quorum from a long backlog.
var ErrNoQuorum = errors.New("the database server has no quorum in its replication group or Galera cluster, or lags behind the other servers")

// errGroupSilent is both ErrNoQuorum and errServerSilent: the server has no quorum, and keeps statements waiting.
var errGroupSilent error = groupSilence{}

type groupSilence struct{}

func (groupSilence) Error() string   { return ErrNoQuorum.Error() }
func (groupSilence) Unwrap() []error { return []error{ErrNoQuorum, errServerSilent} }

// waitingSessions has a row while sessions wait for the group. A session that never ends must not stop the nodes for ever. So
// the row is also missing when a new probe is due: after 1, 3, 7, 15 minutes and so on, for all nodes together.
const waitingSessions = "SELECT COUNT(*) FROM information_schema.processlist WHERE state = 'Executing hook on transaction begin.'" +
	" HAVING MAX(time) >= 2 AND MIN(time) < 30 + MAX(time) / 2"

// groupQuestionTime limits the question, because the server itself may hang.
const groupQuestionTime = 2 * time.Second

// waitsForGroup reports whether the server answers, but its sessions wait for its replication group.
func (w *serverMonitor) waitsForGroup(ctx context.Context) bool {
	if !w.inGroup.Load() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, groupQuestionTime)
	defer cancel()
	var sessions int
	err := w.probe.QueryRowContext(ctx, waitingSessions).Scan(&sessions)
	if err == nil || errors.Is(err, sql.ErrNoRows) {
		return err == nil
	}
	// The waiting sessions of many nodes can fill the server.
	return isServerFull(err) && errors.Is(w.cause(), errServerSilent) || ctx.Err() != nil && errors.Is(w.cause(), errGroupSilent)
}

// nameQuorum adds ErrNoQuorum to an error that the lack of a quorum has caused.
func nameQuorum(err error) error {
	if errors.Is(err, ErrNoQuorum) || !hasNumber(err, outsideGroup...) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrNoQuorum, err)
}
