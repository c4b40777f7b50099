package diagnosis

import "slices"

// Level says how bad a problem, or the whole status, is. Scripts rely on the values, so they never change.
type Level string

// The levels.
const (
	OK        Level = "ok"
	Attention Level = "attention" // an operator must act, but no lasting failures of users are known
	Failing   Level = "failing"   // requests of users fail
)

// Number returns the value of the metric, which is higher for a worse level. It returns -1 for an unknown level.
func (l Level) Number() int { return slices.Index([]Level{OK, Attention, Failing}, l) }

// Or returns the level, or the usual level of a kind if the level is missing or unknown.
func (l Level) Or(k Kind) Level {
	if l.Number() < 0 {
		return k.Entry().Level
	}
	return l
}

// Worse returns the worse of two levels.
func Worse(a, b Level) Level {
	if b.Number() > a.Number() {
		return b
	}
	return a
}
