package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"glimpse/cmd/glimpse/config"
	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/cmd/glimpse/ops/opsapi"
	"glimpse/cmd/glimpse/ops/status"
	"glimpse/registry/base/usertext"
)

// checkFlag lets scripts notice problems. Without it, the commands succeed whenever the node answers.
type checkFlag struct {
	Check bool `help:"Print the status once, and end with exit code 1 if it has a problem."`
}

func (f checkFlag) result(problems []status.Problem) error {
	if !f.Check || len(problems) == 0 {
		return nil
	}
	return errors.New("the status has problems")
}

type clusterStatusCmd struct {
	opsFlags
	jsonFlag
	checkFlag
}

// clusterView is the output of glimpse cluster status. Its JSON form is an interface for scripts: fields may be added.
type clusterView struct {
	Label    string           `json:"label"`
	Self     string           `json:"self"` // id
	Summary  string           `json:"summary"`
	Level    diagnosis.Level  `json:"level,omitempty"`
	Works    bool             `json:"works"`
	Problems []status.Problem `json:"problems"`
	Notes    []status.Note    `json:"notes,omitempty"`
	Nodes    []nodeView       `json:"nodes"`
}

type nodeView struct {
	opsapi.MemberStatus
	MissedFor int64 `json:"missed_seconds,omitzero"`
}

// Run takes states and problems from the data of the status page, so that both always agree.
func (c clusterStatusCmd) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		s, err := n.Status(ctx)
		if err != nil {
			return err
		}
		r, err := n.Report(ctx)
		if err != nil {
			return err
		}
		v := newClusterView(s, r)
		if c.JSON {
			return cmp.Or(printJSON(out, v), c.result(v.Problems))
		}
		return cmp.Or(printStatus(out, v), c.result(v.Problems))
	})
}

func newClusterView(s opsapi.ClusterStatus, r status.Report) clusterView {
	v := clusterView{Label: s.Label, Self: s.Self, Summary: r.Summary, Works: r.Works, Problems: r.Problems, Notes: r.Notes}
	v.Level = r.Level
	members := map[string]opsapi.MemberStatus{}
	for _, m := range s.Nodes {
		members[m.ID] = m
	}
	for _, n := range r.Nodes {
		m := members[n.ID]
		m.Member = n.Member
		v.Nodes = append(v.Nodes, nodeView{m, n.FailedAge})
	}
	slices.SortFunc(v.Nodes, func(a, b nodeView) int { return strings.Compare(a.ID, b.ID) })
	return v
}

// stateWords replace the states with two words, because scripts split the lines at spaces, and search them for "ready".
var stateWords = map[string]string{status.NotReady: "unavailable", status.NoAnswer: "unreachable"}

func printStatus(out io.Writer, v clusterView) error {
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tNAME\tZONE\tSTATE\tROLE\tSHARE\tMEMORY\tDISK\tHITS\tPEER\tAPI\t")
	for _, n := range v.Nodes {
		memory, disk, hits, doing := "?", "?", "?", "" // the node did not answer
		if n.IsMissed() {
			memory, disk, hits, doing = "-", "-", "-", "missed for "+(time.Duration(n.MissedFor)*time.Second).String()
		} else if s := n.Stats; s != nil {
			memory, disk, hits, doing = mebibytes(s.Memory), mebibytes(s.Disk), "-", s.Handover
			if s.Sent > 0 {
				hits = fmt.Sprintf("%.1f%%", 100*s.HitRatio)
			}
		}
		if n.TLS != "" && config.IsLoopback(n.API) { // clients of other machines can use only HTTPS
			n.API = n.TLS
		}
		cells := []string{
			n.ID, n.Name, n.Zone, cmp.Or(stateWords[n.State], n.State), n.Role, fmt.Sprintf("%.1f%%", 100*n.Share), memory, disk, hits,
			cmp.Or(n.Peer, "-"), cmp.Or(n.API, "-"), doing,
		}
		for i := range cells {
			cells[i] = usertext.Line(cells[i])
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	fmt.Fprintf(w, "cluster %s, as seen by node %s\n", v.Label, v.Self)
	for _, p := range v.Problems {
		fmt.Fprintln(w, usertext.Line("problem on "+strings.Join(p.Nodes, ", ")+": "+p.Text))
	}
	for _, n := range v.Notes {
		fmt.Fprintln(w, usertext.Line("note on "+strings.Join(n.Nodes, ", ")+": "+n.Text))
	}
	return w.Flush()
}

type clusterForgetCmd struct {
	opsFlags
	Nodes []string `arg:"" optional:"" name:"node" help:"Names or ids of missed nodes."`
	Zone  string   `placeholder:"ZONE" help:"Forget all missed nodes of this zone."`
}

// Validate makes a command without nodes a usage error.
func (c clusterForgetCmd) Validate() error {
	if len(c.Nodes) == 0 && c.Zone == "" {
		return errors.New("name the nodes to forget, or use --zone")
	}
	return nil
}

// Run only ends the alarm. A forgotten node that runs again is a member as before.
func (c clusterForgetCmd) Run(ctx context.Context, out io.Writer) error {
	return c.withNode(ctx, func(ctx context.Context, n *opsapi.Client) error {
		forgotten, err := n.ForgetNodes(ctx, c.Nodes, c.Zone)
		for _, m := range forgotten {
			fmt.Fprintln(out, usertext.Line("forgot node "+m.Name+" ("+m.ID+")"))
		}
		return err
	})
}
