package diagnosis

import "slices"

// List has one entry for each cause, with all nodes that have it.
type List struct{ entries []listEntry }

type listEntry struct {
	Problem
	mild bool // at least one of the nodes still serves requests
}

// Add adds a problem that a node reports.
func (l *List) Add(node string, p Problem) {
	i := slices.IndexFunc(l.entries, func(e listEntry) bool { return e.identity() == p.identity() || e.Text() == p.Text() })
	if i < 0 {
		i, l.entries = len(l.entries), append(l.entries, listEntry{Problem: p})
		l.entries[i].Nodes = nil
	}
	e := &l.entries[i]
	e.Severe, e.mild = e.Severe || p.Severe, e.mild || !p.Severe
	e.Level = Worse(e.Level, p.Level)
	if e.Kind == Untyped {
		e.Kind, e.Subject = p.Kind, p.Subject
	}
	// The fuller sentence wins, and then the earlier time.
	if text, known := p.Text(), e.Text(); len(text) > len(known) || len(text) == len(known) && text < known {
		e.Cause, e.Remedy = p.Cause, p.Remedy
	}
	if len(p.Nodes) == 0 {
		p.Nodes = []string{node}
	}
	for _, name := range p.Nodes {
		if !slices.Contains(e.Nodes, name) {
			e.Nodes = append(e.Nodes, name)
		}
	}
}

// Problems returns the entries. Severe ones come first.
func (l *List) Problems() []Problem {
	severe, others := []Problem{}, []Problem{}
	for _, e := range l.entries {
		if !e.mild && e.Kind != NodeMissed && e.Kind != NodeSilent {
			e.Cause = "the node can't serve requests: " + e.Cause
		}
		if e.Kind == PathBlocked { // each node knows only its own path
			e.Cause = blockedPath(e.Nodes, e.Subject).Cause
		}
		if e.Severe {
			severe = append(severe, e.Problem)
		} else {
			others = append(others, e.Problem)
		}
	}
	return append(severe, others...)
}
