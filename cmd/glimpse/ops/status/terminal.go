package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/jedib0t/go-pretty/v6/text"

	"glimpse/cmd/glimpse/ops/diagnosis"
	"glimpse/registry/base/usertext"
)

// Screen is the size and the character set of a terminal.
type Screen struct {
	Width, Height int  // 0: no limit
	ASCII         bool // the terminal shows only ASCII characters
	IsStale       bool // the node has stopped answering since the report
}

// minHeight is the number of lines that the head needs without remedies.
const minHeight = 12

// panel is a list with a title. A small screen shows only its first rows.
type panel struct {
	title string
	rows  []string
	shown int
}

// Format returns the lines of a report. A small screen gets shorter lists; their titles have the numbers of all entries.
func (s Screen) Format(r Report) []string {
	if s.IsStale {
		r = r.withoutPresent()
	}
	lines := s.formatHead(r)
	nodes, services := s.nodeRows(r), s.serviceRows(r)
	panels := []panel{
		{title: nodes[0], rows: nodes[1:]},
		{title: fmt.Sprintf("UPLOADS AND DOWNLOADS (%d)", len(r.Transfers)+r.MoreTransfers), rows: transferRows(r)},
		{title: fmt.Sprintf("LAST WARNINGS IN THE LOG (%d)", len(r.Warnings)), rows: warningRows(r)},
		{title: services[0], rows: services[1:]},
	}
	if len(r.Copies) > 0 {
		panels = slices.Insert(panels, 1, panel{title: fmt.Sprintf("STORES WITH RULES (%d)", len(r.Copies)), rows: copyRows(r)})
	}
	left := math.MaxInt
	if s.Height > 0 {
		left = s.Height - len(lines) - len(panels)
	}
	last := len(panels) - 1
	left = share(left, panels[:last])
	share(left, panels[last:]) // failed services are also in the list of problems
	for _, p := range panels {
		lines = append(append(lines, p.title), p.rows[:p.shown]...)
	}
	if s.Height > 0 {
		lines = lines[:min(len(lines), s.Height)]
	}
	for i, l := range lines {
		lines[i] = s.fit(l)
	}
	return lines
}

// withoutPresent removes the values that an old report can't know.
func (r Report) withoutPresent() Report {
	r.Summary, r.Transfers, r.MoreTransfers = "The node does not answer, so the present state is unknown", nil, 0
	r.Nodes, r.FirstCommands = slices.Clone(r.Nodes), nil
	for i := range r.Nodes {
		r.Nodes[i].State = "unknown"
	}
	return r
}

// share gives each panel one row after the other. It returns the number of unused rows.
func share(rows int, panels []panel) int {
	for again := true; again; {
		again = false
		for i := range panels {
			if p := &panels[i]; p.shown < len(p.rows) && rows > 0 {
				p.shown++
				rows--
				again = true
			}
		}
	}
	return rows
}

// fit replaces characters that the terminal can't show, and cuts the line.
func (s Screen) fit(line string) string {
	line = strings.Map(func(r rune) rune {
		if s.ASCII && r > unicode.MaxASCII {
			return '?'
		}
		return r
	}, usertext.Line(line))
	if s.Width > 0 {
		line = text.Trim(line, s.Width)
	}
	return strings.TrimRight(line, " ")
}

var levelMarks = map[diagnosis.Level]string{
	diagnosis.OK: "OK  ", diagnosis.Attention: "!   ", diagnosis.Failing: "BAD ",
}

func (s Screen) formatHead(r Report) []string {
	place := "node " + r.Self
	if r.Cluster != "" {
		place = "cluster " + r.Cluster + ", seen by node " + r.Self
	}
	mark := levelMarks[diagnosis.Worse(r.Level, r.level())]
	if s.IsStale {
		mark = "?   "
	}
	lines := []string{"Glimpse, " + place, mark + r.Summary}
	problems := r.Problems
	if s.Height > 0 {
		problems = problems[:min(len(problems), max(1, s.Height/7))]
	}
	for _, p := range problems {
		mark := "  ! "
		if p.Severe || p.Level.Or(p.Kind) == diagnosis.Failing {
			mark = "  X "
		}
		lines = append(lines, mark+strings.Join(p.Nodes, ", ")+": "+p.Text)
	}
	if more := len(r.Problems) - len(problems); more > 0 {
		lines = append(lines, fmt.Sprintf("    and %d more", more))
	}
	for _, n := range r.Notes {
		if s.Height == 0 || len(problems) < s.Height/7 { // on a small screen, the problems come first
			lines = append(lines, "    note on "+strings.Join(n.Nodes, ", ")+": "+n.Text)
		}
	}
	top := float64(1)
	for _, list := range [][]int64{r.History.Clients, r.History.Stores, r.History.Peers} {
		for _, v := range list {
			top = max(top, float64(v))
		}
	}
	lines = append(lines, formatSavings("Saved since start", r.Total), formatSavings("Saved in 5 minutes", r.Recent))
	if len(r.Uncounted) > 0 && (s.Height == 0 || s.Height > minHeight) {
		lines = append(lines, "    the totals lack the nodes without an answer: "+strings.Join(r.Uncounted, ", "))
	}
	lines = append(lines,
		s.chart("Clients receive", r.History, r.History.Clients, top), s.chart("Image stores send", r.History, r.History.Stores, top))
	if r.Cluster != "" {
		lines = append(lines, s.chart("Between nodes", r.History, r.History.Peers, top))
	}
	return slices.Concat(lines, s.formatFeature("Direct downloads", r.DirectUsage, r.Direct, "went past the load balancer"),
		s.formatFeature("Compression", r.CompressionUsage, r.Compression, "saved on the network"))
}

// formatFeature returns the share of the downloads that use a feature, its effect in bytes, and the main reason of the others.
func (s Screen) formatFeature(label string, u *Usage, bytes int64, effect string) []string {
	if u == nil {
		if bytes > 0 {
			return []string{fmt.Sprintf("%-18s%10s  %s", label, usertext.Bytes(bytes), effect)}
		}
		return nil
	}
	period := "the last hour"
	if hours := u.Period / 3600; hours != 1 {
		period = fmt.Sprintf("the last %d hours", hours)
	}
	line := fmt.Sprintf("%-18s%10s  no suitable download in %s", label, "-", period)
	if all := u.Used + u.Skipped; all > 0 {
		line = fmt.Sprintf("%-18s%10s  %d of %d in %s", label, formatPercent(u.Share), u.Used, all, period)
	}
	if bytes > 0 {
		line += "; since start, " + usertext.Bytes(bytes) + " " + effect
	}
	if reason, ok := u.mainReason(); ok {
		return append([]string{line}, s.formatReason(reason)...)
	}
	return []string{line}
}

// formatReason shows a remedy completely or not at all, because its end may be a condition or a warning.
func (s Screen) formatReason(r SkipReason) []string {
	const indent = "    "
	head := fmt.Sprintf("%d x %s", r.Count, r.Name)
	if r.Address != "" {
		head += fmt.Sprintf(" (%s saw %s)", r.Node, r.Address)
	}
	for _, remedy := range []string{r.Remedy, "glimpse top --once shows the remedy"} {
		all := usertext.Line(head + ": " + remedy)
		if s.Width > len(indent) {
			all = text.WrapSoft(all, s.Width-len(indent))
		}
		lines := strings.Split(indent+strings.ReplaceAll(all, "\n", "\n"+indent), "\n")
		if !r.Expected {
			lines[0] = "  ! " + lines[0][len(indent):]
		}
		if s.Height == 0 || len(lines) <= (s.Height-minHeight)/3 { // each feature gets a third of the further lines
			return lines
		}
	}
	return nil
}

func formatSavings(label string, s Savings) string {
	if s.Clients == 0 {
		return fmt.Sprintf("%-18s%10s  the running nodes have sent no image data", label, "-")
	}
	stores := "nothing"
	if s.Stores > 0 {
		stores = usertext.Bytes(s.Stores)
	}
	return fmt.Sprintf("%-18s%10s  clients received %s, stores sent %s", label, formatPercent(s.Ratio), usertext.Bytes(s.Clients), stores)
}

// chart returns the current rate and the curve of the last minutes.
func (s Screen) chart(label string, h History, values []int64, top float64) string {
	levels := []rune("▁▂▃▄▅▆▇█")
	if s.ASCII {
		levels = []rune("_.-=+*%#")
	}
	now := int64(0)
	if len(values) > 0 && h.Step > 0 {
		now = values[len(values)-1] / h.Step
	}
	var curve strings.Builder
	width := historyLength
	if s.Width > 0 {
		width = max(0, min(width, s.Width-30))
	}
	for _, v := range values[max(0, len(values)-width):] {
		if v == 0 {
			curve.WriteByte(' ')
			continue
		}
		curve.WriteRune(levels[int(float64(v)/top*float64(len(levels)-1)+0.5)])
	}
	return fmt.Sprintf("%-18s%10s  %s", label, usertext.Bytes(now)+"/s", text.Pad("", max(0, width-len(values)), ' ')+curve.String())
}

func (s Screen) nodeRows(r Report) []string {
	rows := [][]string{{fmt.Sprintf("NODES (%d)", len(r.Nodes)), "STATE", "RUNNING", "OWNS", "HITS", "MEMORY", "DISK", "SENT", "ZONE", "VERSION"}}
	nodes := slices.Clone(r.Nodes)
	slices.SortStableFunc(nodes, compareWorking) // a small screen must show the others
	for _, n := range nodes {
		row := []string{cmp.Or(n.Name, n.ID), n.State, "", "", "", "", "", "", n.Zone, ""}
		if n.IsMissed() {
			row[2] = formatAge(n.FailedAge) + " ago"
		}
		if d := n.Details; d != nil && d.Version != "" {
			own := "-"
			if d.Traffic.Clients > 0 {
				own = formatPercent(float64(d.Traffic.OwnCache) / float64(d.Traffic.Clients))
			}
			row = []string{row[0], n.State, formatAge(d.Uptime), formatPercent(n.Share), own, formatUse(d.Cache.Memory, d.Cache.MemoryLimit), formatUse(d.Cache.Disk, d.Cache.DiskLimit), usertext.Bytes(d.Traffic.Clients), n.Zone, d.Version}
		}
		rows = append(rows, row)
	}
	return s.align(rows)
}

func (s Screen) serviceRows(r Report) []string {
	rows := [][]string{{fmt.Sprintf("PERIODIC SERVICES (%d)", len(r.Services)), "STATE", "LAST RUN", "SEEN", "DONE", "LEFT", "ERROR"}}
	var failed, others [][]string
	for _, v := range r.Services {
		last := "never"
		if v.LastRun >= 0 {
			last = formatAge(v.LastRun) + " ago"
		}
		row := []string{v.Name, v.State, last, strconv.Itoa(v.Seen), strconv.Itoa(v.Done), strconv.Itoa(v.Left), v.Error}
		if v.Error != "" {
			row[1] = "failed"
			failed = append(failed, row)
		} else {
			others = append(others, row)
		}
	}
	return s.align(append(append(rows, failed...), others...))
}

// copyRows puts the stores with missing copies first, because a small screen shows only some rows.
func copyRows(r Report) (rows []string) {
	var complete []string
	for _, st := range r.Copies {
		if st.Missing == 0 {
			complete = append(complete, st.Store+": no copy is missing")
			continue
		}
		rows = append(rows, fmt.Sprintf("%s: %d missing, %s", st.Store, st.Missing, usertext.Bytes(st.Bytes)))
		for _, reason := range st.Reasons {
			mark := "    "
			if reason.Blocked {
				mark = "  ! "
			}
			rows = append(rows, fmt.Sprintf("%s%d x %s", mark, reason.Images, reason.Text))
		}
	}
	return append(rows, complete...)
}

// transferRows has the running transfers, and then the last complete upload or the first commands.
func transferRows(r Report) (rows []string) {
	for _, t := range r.Transfers {
		head, name := fmt.Sprintf("%d x %s: ", t.Count, t.Kind), cmp.Or(t.Name, t.Image)
		if len(t.Clients) == 1 && t.Clients[0].Count == t.Count {
			c := t.Clients[0]
			rows = append(rows, head+formatProgress(c)+"  "+name+"  "+formatClient(c))
			continue
		}
		rows = append(rows, head+usertext.Bytes(t.Rate)+"/s  "+name)
		for _, c := range t.Clients {
			rows = append(rows, "    "+formatProgress(c)+"  "+formatClient(c))
		}
	}
	if r.MoreTransfers > 0 {
		rows = append(rows, fmt.Sprintf("and %d more", r.MoreTransfers))
	}
	if len(r.Uploads) > 0 {
		t := r.Uploads[0]
		from := Client{Address: t.Client, User: cmp.Or(t.UserName, t.User), Project: cmp.Or(t.ProjectName, t.Project)}
		rows = append(rows, fmt.Sprintf("last complete %s: %s, %s  %s  %s",
			t.Kind, formatTime(t.Start), usertext.Bytes(t.Bytes), cmp.Or(t.ImageName, t.Image), formatClient(from)))
	}
	for _, command := range r.FirstCommands {
		rows = append(rows, "try: "+command)
	}
	return rows
}

func formatProgress(c Client) (progress string) {
	if c.Size > 0 {
		progress = formatPercent(float64(c.Done)/float64(c.Size)) + " of " + usertext.Bytes(c.Size) + ", "
	}
	if c.Idle > 0 {
		return progress + "no data for " + formatAge(c.Idle)
	}
	progress += usertext.Bytes(c.Rate) + "/s"
	if c.Left > 0 {
		progress += ", about " + formatAge(c.Left) + " left"
	}
	return progress
}

func formatClient(c Client) string {
	parts := []string{c.Address}
	if user := cmp.Or(c.UserName, c.User); user != "" {
		parts = append(parts, "user "+user)
	}
	if project := cmp.Or(c.ProjectName, c.Project); project != "" {
		parts = append(parts, "project "+project)
	}
	return strings.TrimPrefix(strings.Join(parts, ", "), ", ")
}

func formatTime(t time.Time) string {
	if time.Since(t) > 20*time.Hour {
		return t.Local().Format(time.DateTime)
	}
	return t.Local().Format(time.TimeOnly)
}

func warningRows(r Report) (rows []string) {
	for _, w := range r.Warnings {
		at := formatTime(w.Time)
		count := ""
		if w.Count > 1 {
			count = fmt.Sprintf(" (%d times)", w.Count)
		}
		rows = append(rows, strings.Join(strings.Fields(at+" "+w.Node+" "+w.Level+count+": "+w.Message+" "+w.Details), " "))
	}
	return rows
}

// align returns the rows of a table. It omits the last columns if they don't fit.
func (s Screen) align(rows [][]string) []string {
	lines := make([]string, len(rows))
	for column, used := 0, 0; column < len(rows[0]); column++ {
		width := 0
		for _, row := range rows {
			width = max(width, text.StringWidth(row[column]))
		}
		used += width + 2
		if s.Width > 0 && used-2 > s.Width && column > 1 && column < len(rows[0])-1 {
			break
		}
		for i, row := range rows {
			lines[i] += text.Pad(row[column], width+2, ' ')
		}
	}
	return lines
}

func formatUse(used, limit int64) string {
	if limit <= 0 {
		return usertext.Bytes(used)
	}
	return usertext.Bytes(used) + " of " + usertext.Bytes(limit)
}

// formatPercent never rounds up to 100 %.
func formatPercent(ratio float64) string {
	n := ratio * 100
	if n >= 99 && n < 100 {
		return fmt.Sprintf("%.1f %%", math.Floor(n*10)/10)
	}
	return fmt.Sprintf("%.0f %%", math.Floor(n))
}

// formatAge returns a duration with at most two units.
func formatAge(seconds int64) string {
	d := time.Duration(seconds) * time.Second
	switch {
	case d < time.Minute:
		return fmt.Sprintf("%d s", seconds)
	case d < time.Hour:
		return fmt.Sprintf("%d min", seconds/60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%d h %d min", seconds/3600, seconds/60%60)
	}
	return fmt.Sprintf("%d d %d h", seconds/86400, seconds/3600%24)
}
