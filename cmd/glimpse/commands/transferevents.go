package commands

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/usertext"
)

// printEvents gives one row to an event that several nodes have recorded at nearly the same time.
func printEvents(out io.Writer, all []history.Event, limit int) {
	const sameTime = 10 * time.Second
	type row struct {
		time  time.Time
		text  string
		nodes []string
	}
	var rows []row
	next := map[string]int{} // by node: the first row that keeps the order of its events
	for _, e := range all {
		text := describeEvent(e)
		i := next[e.Node]
		for i < len(rows) && (rows[i].text != text || e.Time.Sub(rows[i].time) > sameTime) {
			i++
		}
		if i == len(rows) {
			rows = append(rows, row{time: e.Time, text: text})
		}
		rows[i].nodes, next[e.Node] = append(rows[i].nodes, e.Node), i+1
	}
	switch {
	case len(rows) > limit:
		fmt.Fprintf(out, "The last %d events (for others, set --since and --until):\n", limit)
	case len(rows) > 0:
		fmt.Fprintln(out, "Events:")
	}
	for _, r := range rows[max(0, len(rows)-limit):] {
		slices.Sort(r.nodes)
		fmt.Fprintf(out, "  %s  %s\n", localTime(r.time), usertext.Line(strings.Join(r.nodes, ", ")+": "+r.text))
	}
}

func describeEvent(e history.Event) string {
	switch e.Kind {
	case history.ProblemBegan:
		return "problem " + e.Problem + " begins: " + e.Text
	case history.ProblemEnded:
		return "problem " + e.Problem + " ends: " + e.Text
	}
	return e.Text
}
