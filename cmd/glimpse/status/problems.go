package status

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const maxProblems = 10

const forgetRemedy = ". If the node is gone for good, run glimpse cluster forget NODE"

// PeersFail is the problem of a node whose services can't ask other nodes. A report omits it if it shows a node that does
// not answer, because that is the cause.
const PeersFail = "requests to other nodes fail: check the network to their listen.peer; the log names the nodes"

// stateProblems describe the nodes without a report.
var stateProblems = map[string]string{
	Failed:   "the node has failed, or the network to it is broken: start it" + forgetRemedy,
	Stopped:  "the node was stopped without a drain: start it" + forgetRemedy,
	Missing:  "the node has not been seen since the other nodes started: start it" + forgetRemedy,
	NoAnswer: "the node does not answer: check that it runs, and that the other nodes reach its listen.peer",
}

// findProblems sets Summary, Works and Problems.
func (r *Report) findProblems(reports map[string]NodeReport) {
	var found problemList
	broken := 0
	anySilent := slices.ContainsFunc(r.Nodes, func(n Node) bool { return n.State == NoAnswer })
	for _, n := range r.Nodes {
		if !n.Works() {
			broken++
		}
		name := cmp.Or(n.Name, n.ID)
		if n.Details == nil {
			found.add(true, name, stateProblems[n.State])
			continue
		}
		if n.State == "draining" {
			continue
		}
		for i, reason := range slices.Concat(n.Details.Reasons, formerServiceProblems(reports[n.ID])) {
			if reason != PeersFail || !anySilent {
				found.add(i == 0 && n.State == NotReady, name, reason)
			}
		}
	}
	r.Problems, r.Works, r.Summary = found.sorted(), broken == 0, summarize(broken, len(r.Nodes))
}

func summarize(broken, all int) string {
	switch {
	case broken == 0 && all == 1:
		return "The node works"
	case broken == 0:
		return fmt.Sprintf("All %d nodes work", all)
	case all == 1:
		return "The node does not work"
	case broken == 1:
		return fmt.Sprintf("1 of %d nodes does not work", all)
	}
	return fmt.Sprintf("%d of %d nodes don't work", broken, all)
}

// outageError matches the errors of services that only follow from an outage of the database.
var outageError = regexp.MustCompile(`The image registry (is not available|did not answer in time)`)

// formerServiceProblems describes the failed services of a node of 0.3.0.
func formerServiceProblems(r NodeReport) (all []string) {
	for _, s := range r.Services {
		if !r.ReasonsCoverServices && s.Error != "" && !outageError.MatchString(s.Error) && !endsWithAny(s.Error, r.Reasons) {
			all = append(all, "the service "+s.Name+" has failed: "+s.Error)
		}
	}
	return all
}

func endsWithAny(text string, ends []string) bool {
	return slices.ContainsFunc(ends, func(end string) bool { return strings.HasSuffix(text, end) })
}

// outageStart matches the rest of a sentence from its time on. Each node notices an outage at another moment, and versions
// differ in their remedies.
var outageStart = regexp.MustCompile(` since \d{4}-\d\d-\d\dT.*`)

// problemList has one entry for each cause.
type problemList []foundProblem

type foundProblem struct {
	Problem
	cause string
	mild  bool // at least one of the nodes still serves requests
}

func (l *problemList) add(severe bool, node, text string) {
	cause := outageStart.ReplaceAllString(text, "")
	i := slices.IndexFunc(*l, func(p foundProblem) bool { return p.cause == cause })
	if i < 0 {
		i, *l = len(*l), append(*l, foundProblem{cause: cause})
	}
	p := &(*l)[i]
	p.Severe, p.mild = p.Severe || severe, p.mild || !severe
	if len(text) > len(p.Text) || len(text) == len(p.Text) && text < p.Text { // the fuller remedy, then the earlier time
		p.Text = text
	}
	if !slices.Contains(p.Nodes, node) {
		p.Nodes = append(p.Nodes, node)
	}
}

// sorted returns the first problems. Severe ones come first.
func (l problemList) sorted() []Problem {
	all := []Problem{}
	for _, p := range l {
		if !p.mild && !slices.Contains(slices.Collect(maps.Values(stateProblems)), p.Text) {
			p.Text = "the node can't serve requests: " + p.Text
		}
		all = append(all, p.Problem)
	}
	slices.SortStableFunc(all, func(a, b Problem) int { return compareBools(b.Severe, a.Severe) })
	return all[:min(len(all), maxProblems)]
}
