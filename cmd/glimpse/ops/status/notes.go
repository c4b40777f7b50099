package status

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

// Note is a fact that may be intended. It is no problem, and changes no exit code.
type Note struct {
	Nodes []string `json:"nodes"` // names
	Text  string   `json:"text"`
	Kind  string   `json:"kind"` // for scripts
}

// notedSlowdown is the factor from which a node is much slower than the others.
const notedSlowdown = 2

// noteSlowNodes adds one note for all slow nodes, so that the status of a large cluster stays short.
func (r *Report) noteSlowNodes(reports map[string]NodeReport) {
	var names []string
	var factors []float64
	for _, n := range r.Nodes {
		if factor := reports[n.ID].Slowdown; factor >= notedSlowdown {
			names, factors = append(names, cmp.Or(n.Name, n.ID)), append(factors, factor)
		}
	}
	if len(names) > 0 {
		const text = "other nodes send about %.0f times as fast, and take over work: check the network link and limits.send_rate"
		r.Notes = append(r.Notes, Note{Nodes: names, Text: fmt.Sprintf(text, slices.Min(factors)), Kind: "slow_node"})
	}
}

// noteUnchecked adds a note with the number of images whose new guests would wait for a hash.
func (r *Report) noteUnchecked(reports map[string]NodeReport) {
	var names []string
	var counts []int64
	for _, n := range r.Nodes {
		if count := reports[n.ID].Unchecked; count > 0 {
			names, counts = append(names, cmp.Or(n.Name, n.ID)), append(counts, count)
		}
	}
	if len(names) > 0 { // the number falls, so the lowest one is the newest
		text := fmt.Sprintf("images that no node has compared with their hash yet: %d", slices.Min(counts))
		r.Notes = append(r.Notes, Note{Nodes: names, Text: text, Kind: "unchecked_images"})
	}
}

// noteFarNodes adds one note for each reason why far nodes have no delegate.
func (r *Report) noteFarNodes(reports map[string]NodeReport) {
	names := map[string][]string{}
	for _, n := range r.Nodes {
		if reason := reports[n.ID].NoDelegate; reason != "" {
			names[reason] = append(names[reason], cmp.Or(n.Name, n.ID))
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(names)) {
		r.Notes = append(r.Notes, Note{Nodes: names[reason], Text: "changes of images are slow: " + reason, Kind: "far_database"})
	}
}

// noteSkippedDownloads names the condition of GlimpseDirectDownloadsSkipped if the share of the last hour hides it.
func (r *Report) noteSkippedDownloads(day Usage) {
	const lowShare = 0.8
	if day.Skipped >= 3 && day.Share < lowShare && r.DirectUsage.Share >= lowShare {
		why := day.Reasons[0]
		text := fmt.Sprintf("only %.0f %% of the last day's downloads were direct: %s", 100*day.Share, why.Remedy)
		r.Notes = append(r.Notes, Note{Nodes: []string{why.Node}, Text: text, Kind: "direct_downloads_skipped"})
	}
}
