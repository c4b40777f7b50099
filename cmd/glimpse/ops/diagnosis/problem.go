package diagnosis

import (
	"fmt"
	"slices"
	"strings"

	"glimpse/registry/base/advice"
)

// Problem is one cause that an operator must repair. Its texts contain no secrets.
type Problem struct {
	Kind   Kind `json:"kind"`
	Severe bool `json:"severe"` // a node does not serve requests
	// Level may be empty: the usual level of the kind counts then.
	Level Level `json:"level,omitempty"`
	// Nodes are names. In the report of one node, none means this node.
	Nodes []string `json:"nodes"`
	// Subject separates the problems of one kind: a key of the configuration, a store or a node. "": the kind says all.
	Subject string `json:"subject,omitempty"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy,omitempty"`
}

// problems returns the faults that another package has described.
func (k Kind) problems(faults ...advice.Advice) (all []Problem) {
	for _, a := range faults {
		all = append(all, Problem{Kind: k, Cause: a.Cause, Remedy: a.Remedy})
	}
	return all
}

// Text returns the problem as one sentence.
func (p Problem) Text() string { return advice.Advice{Cause: p.Cause, Remedy: p.Remedy}.String() }

// Texts returns the sentences of the problems.
func Texts(all []Problem) (texts []string) {
	for _, p := range all {
		texts = append(texts, p.Text())
	}
	return texts
}

// identity is equal for problems with the same cause.
type identity struct {
	kind           Kind
	subject, cause string
}

func (p Problem) identity() identity {
	if p.Kind.Entry().Scope == PerSubject {
		return identity{p.Kind, p.Subject, ""}
	}
	return identity{p.Kind, p.Subject, p.Text()}
}

// Result is the outcome of a check of all nodes.
type Result struct {
	Nodes     []string  `json:"nodes"` // names of the nodes that have answered
	Problems  []Problem `json:"problems"`
	NotTested []string  `json:"not_tested,omitempty"`
}

// maxNames limits the names in a sentence.
const maxNames = 5

// listNames returns the first names in their order.
func listNames(names []string) string {
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	if len(names) > maxNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
	}
	return strings.Join(names, ", ")
}
