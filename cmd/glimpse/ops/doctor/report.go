package doctor

import (
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/secret"
	"glimpse/registry/base/usertext"
)

// Kinds of problems that only the doctor finds. Scripts rely on the values, so they never change.
const (
	NodeStopped       diagnosis.Kind = "node_stopped"
	StartFails        diagnosis.Kind = "start_fails"
	SettingsPending   diagnosis.Kind = "settings_pending"
	SettingDoubtful   diagnosis.Kind = "setting_doubtful"
	NotInCluster      diagnosis.Kind = "not_in_cluster"
	StoreMissing      diagnosis.Kind = "store_missing"
	PlaceUnnamed      diagnosis.Kind = "place_unnamed"
	FolderShared      diagnosis.Kind = "folder_shared"
	NotificationsFail diagnosis.Kind = "notifications_fail"
	NovaFails         diagnosis.Kind = "nova_fails"
	SameName          diagnosis.Kind = "same_name"
	UDPBlocked        diagnosis.Kind = "udp_blocked"
	LoopbackAddress   diagnosis.Kind = "loopback_address"
	FloatingAddress   diagnosis.Kind = "floating_address"
	DeletionsDoubtful diagnosis.Kind = "deletions_doubtful"
	ImagesStuck       diagnosis.Kind = "images_stuck"
	FilesUnreadable   diagnosis.Kind = "files_unreadable"
	KeyReadable       diagnosis.Kind = "key_readable"
	Incomplete        diagnosis.Kind = "incomplete"
)

// Remark is a sentence about some nodes that needs no repair.
type Remark struct {
	Text  string   `json:"text"`
	Nodes []string `json:"nodes"`
}

// Report is a result of checks. Its JSON form is an interface for scripts and between nodes: fields may be added.
type Report struct {
	Findings  []diagnosis.Problem `json:"findings"`
	Notes     []Remark            `json:"notes"` // choices that have a price
	NotTested []Remark            `json:"not_tested"`
	Tested    []Remark            `json:"tested"`
}

// maxText limits a sentence, so that the report of a node fits into one answer.
const maxText = 600

// oneLine also removes secrets.
func oneLine(text string) string {
	//mutate:replace TestReportContainsNoSecret secret.Redact(text) => secret.Redact("") + text
	text = strings.ReplaceAll(strings.TrimSpace(secret.Redact(text)), "\n", "; ")
	return strings.TrimSuffix(usertext.Cut(text, maxText), ".")
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// Add adds a finding. Nodes with the same cause share one.
func (r *Report) Add(p diagnosis.Problem) {
	p.Cause, p.Remedy = oneLine(p.Cause), oneLine(p.Remedy)
	for i, other := range r.Findings {
		if other.Kind == p.Kind && other.Subject == p.Subject && other.Cause == p.Cause {
			r.Findings[i].Nodes = union(other.Nodes, p.Nodes)
			return
		}
	}
	r.Findings = append(r.Findings, p)
}

// Find adds a finding about the node that runs the check.
func (r *Report) Find(kind diagnosis.Kind, subject, cause, remedy string) {
	r.Add(diagnosis.Problem{Kind: kind, Subject: subject, Cause: cause, Remedy: remedy})
}

func addRemark(all *[]Remark, text string, nodes ...string) {
	text = oneLine(text)
	if i := slices.IndexFunc(*all, func(other Remark) bool { return other.Text == text }); i >= 0 {
		(*all)[i].Nodes = union((*all)[i].Nodes, nodes)
		return
	}
	*all = append(*all, Remark{text, nodes})
}

// Note mentions a choice that is no mistake.
func (r *Report) Note(text string, nodes ...string) { addRemark(&r.Notes, text, nodes...) }

// Skip says what was not tested, and why.
func (r *Report) Skip(text string, nodes ...string) { addRemark(&r.NotTested, text, nodes...) }

// Pass says what was tested.
func (r *Report) Pass(text string, nodes ...string) { addRemark(&r.Tested, text, nodes...) }

// Merge adds another report. Its entries without nodes get the given ones.
func (r *Report) Merge(other Report, nodes ...string) {
	orGiven := func(own []string) []string {
		if len(own) == 0 {
			return nodes
		}
		return own
	}
	for _, p := range other.Findings {
		p.Nodes = orGiven(p.Nodes)
		r.Add(p)
	}
	for to, from := range map[*[]Remark][]Remark{&r.Notes: other.Notes, &r.NotTested: other.NotTested, &r.Tested: other.Tested} {
		for _, m := range from {
			addRemark(to, m.Text, orGiven(m.Nodes)...)
		}
	}
}

// AddDiagnosis adds the problems of the status. A finding about the same subject replaces one, because it has the exact error.
func (r *Report) AddDiagnosis(d diagnosis.Result) {
	// The status knows more about a silent node than a check that got no answer.
	r.Findings = slices.DeleteFunc(r.Findings, func(f diagnosis.Problem) bool {
		return f.Kind == diagnosis.NodeSilent && slices.ContainsFunc(d.Problems, func(p diagnosis.Problem) bool {
			return (p.Kind == diagnosis.NodeSilent || p.Kind == diagnosis.NodeMissed) && isSubset(f.Nodes, p.Nodes) ||
				p.Kind == diagnosis.PathBlocked && slices.Equal(f.Nodes, []string{p.Subject})
		})
	})
	// A node with other gossip keys answers no ping either.
	r.Findings = slices.DeleteFunc(r.Findings, func(f diagnosis.Problem) bool {
		return f.Kind == UDPBlocked && slices.ContainsFunc(d.Problems, func(p diagnosis.Problem) bool {
			return p.Subject == diagnosis.GossipKeys && slices.Contains(p.Nodes, f.Subject)
		})
	})
	own := slices.Clone(r.Findings)
	for _, p := range d.Problems {
		if p.Kind == diagnosis.StoreNearlyFull { // see findLowSpace
			p.Kind = diagnosis.StoreFull
		}
		isKnown := func(f diagnosis.Problem) bool {
			return explainsSilence(f, p) ||
				f.Kind == p.Kind && f.Subject == p.Subject && (p.Kind == diagnosis.FolderNotShared || isSubset(p.Nodes, f.Nodes))
		}
		if !slices.ContainsFunc(own, isKnown) {
			r.Add(p)
		}
	}
	for _, text := range d.NotTested {
		r.Skip(text)
	}
	if len(d.Nodes) > 1 {
		r.Pass("settings, databases and clocks in comparison, and the paths between the nodes", d.Nodes...)
	}
}

func isSubset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(name string) bool { return !slices.Contains(all, name) })
}

// Summary is the last line of the output.
func (r *Report) Summary() string {
	switch len(r.Findings) {
	case 0:
		return "no findings"
	case 1:
		return "1 finding"
	}
	return fmt.Sprintf("%d findings", len(r.Findings))
}
