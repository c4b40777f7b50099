package diagnosis

import (
	"cmp"
	"strings"
)

// Twins are processes that run with the same id.
type Twins struct {
	ID, Name  string
	Addresses []string // in the order of the starts
}

// problem does not say which machine is the clone: the original is the later start if it has restarted beside its clone.
func (t Twins) problem() Problem {
	name, last := cmp.Or(t.Name, t.ID), len(t.Addresses)-1
	return Problem{
		Kind: SameID, Subject: t.ID, Nodes: []string{name},
		Cause: "several machines run with the id of node " + name + ", because its data_dir was cloned, and the later start at " +
			t.Addresses[last] + " has displaced " + strings.Join(t.Addresses[:last], " and "),
		Remedy: "stop the node on the clone, and restart the original. To keep the clone, delete node-id in its data_dir, " +
			"invite it under a new name (glimpse cluster invite), and run glimpse cluster join --force there",
	}
}
