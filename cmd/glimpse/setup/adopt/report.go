package adopt

import (
	"io"
	"slices"
	"strings"

	"glimpse/registry/base/osloconfig"
	"glimpse/registry/base/usertext"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
)

// Kind is the reaction that a setting in the report requires from the operator.
type Kind int

// The report contains the settings in this order.
const (
	Action   Kind = iota // something must be done, or Glimpse behaves differently
	Check                // Glimpse differs in a detail that matters only in some clouds
	NoEffect             // Glimpse needs no such setting
)

func (k Kind) String() string { return [...]string{"action", "check", "no effect"}[k] }

// entry contains the settings of a section to which the same text applies.
type entry struct {
	kind    Kind
	section string
	options []string
	text    string
}

// Report lists the settings that the configuration does not contain. It has no values of settings.
type Report struct{ entries []*entry }

func (r *Report) add(k Kind, n osloconfig.Name, text string) {
	i := slices.IndexFunc(r.entries, func(e *entry) bool { return e.kind == k && e.section == n.Section && e.text == text })
	if i < 0 {
		i = len(r.entries)
		r.entries = append(r.entries, &entry{kind: k, section: n.Section, text: text})
	}
	if e := r.entries[i]; !slices.Contains(e.options, n.Option) {
		e.options = append(e.options, n.Option)
	}
}

// Count returns the number of entries of a kind.
func (r *Report) Count(k Kind) (n int) {
	for _, e := range r.entries {
		if e.kind == k {
			n++
		}
	}
	return n
}

// Row describes settings of Glance.
type Row struct {
	Kind    string   `json:"kind"`
	Section string   `json:"section"`
	Options []string `json:"options"`
	Text    string   `json:"text"`
}

// Rows returns the content of the table.
func (r *Report) Rows() (rows []Row) {
	for _, e := range r.sorted() {
		rows = append(rows, Row{e.kind.String(), e.section, e.options, e.text})
	}
	return rows
}

func (r *Report) sorted() []*entry {
	return slices.SortedStableFunc(slices.Values(r.entries), func(a, b *entry) int { return int(a.kind - b.kind) })
}

// Print writes the report as a table.
func (r *Report) Print(out io.Writer) {
	if len(r.entries) == 0 {
		return
	}
	t := table.NewWriter()
	t.SetOutputMirror(out)
	t.SetStyle(table.StyleLight)
	t.Style().Format.Header = text.FormatDefault
	t.SetColumnConfigs([]table.ColumnConfig{{Number: 2, WidthMax: 46, WidthMaxEnforcer: text.WrapSoft}, {Number: 3, WidthMax: 64, WidthMaxEnforcer: text.WrapSoft}})
	t.AppendHeader(table.Row{"", "setting of Glance", "in Glimpse"})
	sorted := r.sorted()
	for i, e := range sorted {
		if i > 0 && (e.kind != sorted[i-1].kind || e.kind == Action) {
			t.AppendSeparator()
		}
		t.AppendRow(table.Row{e.kind, usertext.Lines("[" + e.section + "] " + strings.Join(e.options, ", ")), usertext.Lines(e.text)})
	}
	t.Render()
}
