// Package advice lets the parts of a node describe a fault to operators, without knowing who shows the text.
package advice

// Advice is a fault with its remedy. The zero value means that there is no fault.
type Advice struct{ Cause, Remedy string }

// String returns one sentence.
func (a Advice) String() string {
	if a.Remedy == "" {
		return a.Cause
	}
	return a.Cause + ": " + a.Remedy
}
