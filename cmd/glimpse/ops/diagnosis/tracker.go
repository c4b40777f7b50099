package diagnosis

import "slices"

// Tracker notices when each problem of a node begins and ends. The zero value is ready for use.
type Tracker struct{ open []Problem }

// Changes compares the problems with those of its last call. Kind and subject identify a problem, because texts
// contain times and counts. Only one goroutine may call Changes.
func (t *Tracker) Changes(current []Problem) (begun, ended []Problem) {
	isIn := func(all []Problem) func(Problem) bool {
		return func(p Problem) bool {
			return slices.ContainsFunc(all, func(o Problem) bool { return o.Kind == p.Kind && o.Subject == p.Subject })
		}
	}
	before := t.open
	t.open = nil
	for _, p := range current {
		if p.Level != OK && !isIn(t.open)(p) {
			t.open = append(t.open, p)
		}
	}
	begun = slices.DeleteFunc(slices.Clone(t.open), isIn(before))
	return begun, slices.DeleteFunc(before, isIn(t.open))
}
