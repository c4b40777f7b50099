package diagnosis

import (
	"slices"
	"time"
)

// maxClockOffset is far above the error of a clock with NTP, and below the lifetime of links and leases of uploads.
const maxClockOffset = 10 * time.Second

// clockOffset returns how far a clock is certainly ahead of this node's. The clock showed at between sent and received.
func clockOffset(at, sent, received time.Time) time.Duration {
	if at.Before(sent) {
		return at.Sub(sent)
	}
	return max(at.Sub(received), 0)
}

func describeOffset(d time.Duration) string {
	unit := time.Second
	if d.Abs() > 2*time.Minute { // each node measures another second
		unit = time.Minute
	}
	if d < 0 {
		return (-d).Round(unit).String() + " behind"
	}
	return d.Round(unit).String() + " ahead of"
}

// compareClocks takes the median of the nodes for the right time. Between two medians, the database decides. database is the
// offset of its clock, or nil.
func compareClocks(nodes []sample, database *time.Duration) (all []Problem) {
	var offsets []time.Duration
	for _, n := range nodes {
		offsets = append(offsets, n.offset)
	}
	slices.Sort(offsets)
	right, upper := offsets[(len(offsets)-1)/2], offsets[len(offsets)/2]
	if database != nil && (*database-upper).Abs() < (*database-right).Abs() {
		right = upper
	}
	isWrong := func(n sample) bool { return (n.offset - right).Abs() > maxClockOffset }
	sound := listNames(namesOf(slices.DeleteFunc(slices.Clone(nodes), isWrong)))
	for _, n := range nodes {
		if isWrong(n) {
			all = append(all, Problem{
				Kind: NodeClock, Subject: n.Name, Nodes: []string{n.Name}, Remedy: "synchronize the clocks with NTP",
				Cause: "the clock of " + n.Name + " is " + describeOffset(n.offset-right) + " that of " + sound,
			})
		}
	}
	if database != nil && (*database-right).Abs() > maxClockOffset {
		all = append(all, Problem{
			Kind: DatabaseClock, Cause: "the clock of the database is " + describeOffset(*database-right) + " that of " + sound,
			Remedy: "synchronize the clocks of the database server and of the nodes with NTP",
		})
	}
	return all
}

// CheckDatabaseClock is for a node that does not run. The clock of the database showed at between sent and received.
func CheckDatabaseClock(node string, at, sent, received time.Time) []Problem {
	return compareClocks([]sample{{Name: node}}, new(clockOffset(at, sent, received)))
}
