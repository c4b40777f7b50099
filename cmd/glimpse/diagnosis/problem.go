package diagnosis

// Problem is one cause that an operator must repair. Its texts contain no secrets.
type Problem struct {
	Kind   Kind     `json:"kind"`
	Severe bool     `json:"severe"` // a node does not serve requests
	Nodes  []string `json:"nodes"`  // names
	// Subject separates the problems of one kind: a key of the configuration, or the id of a store. "": the kind says all.
	Subject string `json:"subject,omitempty"`
	Cause   string `json:"cause"`
	Remedy  string `json:"remedy,omitempty"`
}

// Text returns the problem as one sentence.
func (p Problem) Text() string {
	if p.Remedy == "" {
		return p.Cause
	}
	return p.Cause + ": " + p.Remedy
}

// Result is the outcome of a check of all nodes.
type Result struct {
	Nodes     []string  `json:"nodes"` // names of the nodes that have answered
	Problems  []Problem `json:"problems"`
	NotTested []string  `json:"not_tested,omitempty"`
}
