package activity

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"glimpse/proxy/reports/history"
)

// Change is a change of an image's record through the API.
type Change struct {
	Time  time.Time `json:"time"`
	Node  string    `json:"node"`
	Image string    `json:"image"`
	history.Edit
	Project   string `json:"project,omitempty"`
	User      string `json:"user,omitempty"`
	Client    string `json:"client,omitempty"`
	RequestID string `json:"request_id,omitempty"`
}

// ChangeCoverage says what the changes of an answer are based on. A node can know transfers, but no changes.
type ChangeCoverage struct {
	HasMore bool `json:"has_earlier"`
	Coverage
}

// AsksForChanges reports whether the answer to a query has changes.
func AsksForChanges(q history.Query) bool {
	isTicket := q.Kind == "" && q.Outcome == "" && q.Slower == 0 && (len(q.Images) > 0 || q.RequestID != "")
	return q.SumBy == "" && (q.Kind == history.Change || isTicket)
}

// SearchChanges returns the latest changes, the oldest first.
func (c *Cluster) SearchChanges(ctx context.Context, q history.Query) ([]Change, ChangeCoverage) {
	lines, hasMore, known := c.search(ctx, question{Changes: &q})
	all := []Change{}
	for _, t := range slices.Backward(lines) {
		var e history.Edit
		if json.Unmarshal([]byte(t.Edit), &e) == nil { // otherwise the line is damaged
			all = append(all, Change{t.Start.UTC(), t.node, t.Image, e, t.Project, t.User, t.Client, t.RequestID})
		}
	}
	return all, ChangeCoverage{hasMore, known}
}

// findFormerImages returns the ids of the last maxImages that were changed under a name, also of deleted ones.
func (c *Cluster) findFormerImages(ctx context.Context, name string) (ids []string, missing []MissingNode) {
	lines, _, known := c.search(ctx, question{Changes: &history.Query{Names: []string{name}, Limit: 10 * maxImages}})
	for _, t := range lines {
		if len(ids) < maxImages && !slices.Contains(ids, t.Image) {
			ids = append(ids, t.Image)
		}
	}
	return ids, known.Missing
}
