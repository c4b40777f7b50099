package node

import (
	"context"
	"net/http"

	"glimpse/cmd/glimpse/diagnosis"
)

const diagnosisPath = "/diagnosis"

func (n *Node) registerDiagnosis(mux *http.ServeMux) {
	handleCommand(mux, diagnosisPath, func(ctx context.Context, _ struct{}) (any, error) {
		report := n.status.Report(ctx)
		r := diagnosis.Result{Problems: []diagnosis.Problem{}}
		for _, at := range report.Nodes {
			if at.Details != nil {
				r.Nodes = append(r.Nodes, at.Name)
			}
		}
		for _, p := range report.Problems {
			r.Problems = append(r.Problems, diagnosis.Problem{Kind: diagnosis.Untyped, Severe: p.Severe, Nodes: p.Nodes, Cause: p.Text})
		}
		return r, nil
	})
}

// Diagnose makes all nodes check themselves now, and returns their problems. ErrUnknownCommand: the node has 0.4.0 or an
// earlier version.
func (c *OpsClient) Diagnose(ctx context.Context) (r diagnosis.Result, err error) {
	return r, c.call(ctx, http.MethodPost, diagnosisPath, struct{}{}, &r)
}
