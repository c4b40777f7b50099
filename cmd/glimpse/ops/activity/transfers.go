package activity

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"glimpse/proxy/reports/history"
	"glimpse/registry/base/meter"
	"glimpse/registry/image"
)

const (
	// A wait for other nodes from minPeerWait is worth the search for its cause.
	minPeerWait = 200 * time.Millisecond
	// The answer has the names of at most maxImages, as far as the database tells them within nameTime.
	maxImages, nameTime = 200, 2 * time.Second
)

// Transfer is a history.Transfer for operators.
type Transfer struct {
	Start     time.Time `json:"start"`
	Seconds   float64   `json:"seconds"`
	Node      string    `json:"node"`
	Kind      string    `json:"kind"`
	Outcome   string    `json:"outcome"`
	Status    int       `json:"status,omitzero"`
	Image     string    `json:"image"`
	ImageName string    `json:"image_name,omitempty"`
	Project   string    `json:"project,omitempty"`
	User      string    `json:"user,omitempty"`
	Client    string    `json:"client,omitempty"`
	RequestID string    `json:"request_id,omitempty"`
	Target    string    `json:"target,omitempty"`
	Parts     int       `json:"parts"`
	Bytes     int64     `json:"bytes"`
	// Only the status has the names of the project and the user.
	ProjectName string `json:"project_name,omitempty"`
	UserName    string `json:"user_name,omitempty"`
	// From has the names of meter.Source, and "client". Waited has those of meter.Cause, and "node" for the rest of the time.
	From   map[string]int64   `json:"from_bytes"`
	Waited map[string]float64 `json:"waited_seconds"`
	Error  string             `json:"error,omitempty"`
	// Refetched is the data that a store has sent again after an eviction. For a download, it is an estimate.
	Refetched int64 `json:"refetched_bytes,omitzero"`
	// Forwarded is the reason for which a fetch has bypassed the cache; see history.NoSpace.
	Forwarded string `json:"forwarded,omitempty"`
}

// Describe converts a transfer of a node.
func Describe(t history.Transfer, node string) Transfer {
	d := Transfer{
		Start: t.Start.UTC(), Seconds: seconds(t.Duration), Node: node, Kind: t.Kind, Outcome: t.Outcome, Status: t.Status, Image: t.Image,
		Project: t.Project, User: t.User, Client: t.Client, RequestID: t.RequestID, Target: t.Target, Parts: t.Parts, Bytes: t.Bytes,
		From: map[string]int64{}, Waited: map[string]float64{}, Error: t.Error, Refetched: t.Refetched,
		Forwarded: t.Forwarded, ImageName: t.ImageName, ProjectName: t.ProjectName, UserName: t.UserName,
	}
	for s := range meter.Sources {
		if t.From[s] > 0 {
			d.From[s.String()] = t.From[s]
		}
	}
	if t.Kind == history.Upload && t.Bytes > 0 {
		d.From = map[string]int64{"client": t.Bytes}
	}
	rest := t.Duration
	for c := range meter.Causes {
		if rest -= t.Waited[c]; t.Waited[c] >= time.Millisecond {
			d.Waited[c.String()] = seconds(t.Waited[c])
		}
	}
	if rest >= time.Millisecond && t.Parts == 1 { // between parts, nobody waits
		d.Waited["node"] = seconds(rest)
	}
	return d
}

func seconds(d time.Duration) float64 { return float64(d.Milliseconds()) / 1000 }

// Transfers is the answer to a search.
type Transfers struct {
	Transfers []Transfer      `json:"transfers"` // the oldest first
	HasMore   bool            `json:"has_earlier"`
	Events    []history.Event `json:"events"` // the oldest first
	// With history.Query.SumBy, Sums replaces Transfers. The largest sum comes first. TotalBytes includes the MoreSums
	// beyond the limit.
	Sums       []TransferSum `json:"sums,omitzero"`
	MoreSums   int           `json:"more_sums,omitzero"`
	TotalBytes int64         `json:"total_bytes,omitzero"`
	Coverage
	// Changes is nil unless the query AsksForChanges.
	Changes        []Change       `json:"changes,omitzero"`
	ChangeCoverage ChangeCoverage `json:"change_coverage,omitzero"`
}

type transferOf struct {
	history.Transfer
	node string
}

// Search returns the latest transfers of all nodes that match, or their sums, and the events of their time. An image in
// the query can also be a name.
func (c *Cluster) Search(ctx context.Context, q history.Query) (result Transfers, err error) {
	c = c.withoutRetries()
	q, ofChanges, err := c.findImages(ctx, q)
	if err != nil {
		return result, err
	}
	var all []transferOf
	if q.SumBy != "" {
		result = c.sum(ctx, q)
	} else if q.Kind != history.Change {
		all, result.HasMore, result.Coverage = c.search(ctx, question{Transfers: &q})
	}
	if AsksForChanges(q) {
		result.Changes, result.ChangeCoverage = c.SearchChanges(ctx, ofChanges)
		if q.Kind == history.Change {
			result.HasMore, result.Coverage = result.ChangeCoverage.HasMore, result.ChangeCoverage.Coverage
		}
	}
	answering := c.only(result.Coverage)
	answering.findStoreWaits(ctx, all)
	events, missing := answering.findEvents(ctx, timeInQuestion(q, all))
	result.Events, result.Missing = events, append(result.Missing, missing...)

	ctx, cancel := context.WithTimeout(ctx, nameTime)
	defer cancel()
	names := map[string]string{"": ""}
	result.Transfers = []Transfer{}
	for _, t := range all {
		d := Describe(t.Transfer, t.node)
		d.ImageName = c.findName(ctx, t.Image, names)
		result.Transfers = append(result.Transfers, d)
	}
	slices.Reverse(result.Transfers)
	for i, s := range result.Sums {
		if q.SumBy == history.ByImage {
			result.Sums[i].Name = c.findName(ctx, s.Key, names)
		}
	}
	return result, nil
}

func (c *Cluster) search(ctx context.Context, q question) (all []transferOf, hasMore bool, known Coverage) {
	answers, known := c.askAll(ctx, q)
	for _, a := range answers {
		hasMore = hasMore || a.HasMore
		for _, t := range a.Transfers {
			all = append(all, transferOf{t, a.node})
		}
	}
	slices.SortStableFunc(all, func(a, b transferOf) int { return b.Start.Compare(a.Start) })
	limit := min(len(all), max(cmp.Or(q.Transfers, q.Changes).Limit, 1), history.MaxResults)
	return all[:limit], hasMore || len(all) > limit, known
}

// findStoreWaits corrects the waits for other nodes. A node can't tell whether its peer was slow, or the store behind that peer.
// But the peer has recorded its fetches. The fetches also tell whether the cache had evicted the data.
func (c *Cluster) findStoreWaits(ctx context.Context, all []transferOf) {
	q := history.Query{Kind: history.Fetch, Limit: history.MaxResults}
	for _, t := range all {
		if t.Waited[meter.Peer] < minPeerWait && fetchedBytes(t.Transfer) == 0 {
			continue
		}
		if q.Since = t.Start; t.End().After(q.Until) { // the list ends with the earliest start
			q.Until = t.End()
		}
		if len(q.Images) < maxImages && !slices.Contains(q.Images, t.Image) {
			q.Images = append(q.Images, t.Image)
		}
	}
	if len(q.Images) == 0 {
		return
	}
	fetches, _, _ := c.search(ctx, question{Transfers: &q})
	byImage := map[string][]transferOf{}
	for _, f := range fetches {
		byImage[f.Image] = append(byImage[f.Image], f)
	}
	for i, t := range all {
		all[i].Refetched += refetchedFor(t.Transfer, byImage[t.Image])
		var behind time.Duration
		for _, f := range byImage[t.Image] {
			if f.node != t.node || f.Target == history.Upstream { // the peer can wait for the copy on this node
				behind += storeWaitDuring(f.Transfer, t.Transfer)
			}
		}
		behind = min(behind, t.Waited[meter.Peer])
		//mutate:delete TestWaitForPeerThatWaitsForStoreCountsForStore
		all[i].Waited[meter.Store] += behind
		all[i].Waited[meter.Peer] -= behind
	}
}

// fetchedBytes returns the data of a download that its node has not had.
func fetchedBytes(t history.Transfer) int64 {
	if t.Kind != history.Download && t.Kind != history.Blocks {
		return 0
	}
	return t.From[meter.FromStore] + t.From[meter.FromPeer]
}

// refetchedFor assumes that a download has the same share of evicted data as the fetches of its time.
func refetchedFor(t history.Transfer, fetches []transferOf) int64 {
	var again, all int64
	for _, f := range fetches {
		if f.Start.Before(t.End()) && t.Start.Before(f.End()) {
			again, all = again+f.Refetched, all+f.Bytes
		}
	}
	return min(again, int64(float64(fetchedBytes(t))*float64(again)/float64(max(all, again, 1))))
}

// storeWaitDuring assumes that a fetch has waited evenly.
func storeWaitDuring(fetch, t history.Transfer) time.Duration {
	overlap := min(fetch.End().Sub(t.Start), t.End().Sub(fetch.Start), fetch.Duration, t.Duration)
	if overlap <= 0 {
		return 0
	}
	return time.Duration(float64(overlap) * min(float64(fetch.StoreWait())/float64(fetch.Duration), 1))
}

// findImages replaces each name by the ids of all images with this name. Deleted and renamed images always count for
// changes. For transfers, they count only if no image has the name now.
func (c *Cluster) findImages(ctx context.Context, q history.Query) (transfers, changes history.Query, err error) {
	transfers, changes = q, q
	transfers.Images, changes.Images = nil, nil
	for _, what := range q.Images {
		if image.IsUUID(what) {
			transfers.Images, changes.Images = append(transfers.Images, what), append(changes.Images, what)
			continue
		}
		var ids, former []string
		if c.Database != nil {
			named, err := c.Database.ImagesWithName(ctx, what, false)
			if err != nil {
				return q, q, err
			}
			for _, m := range named {
				ids = append(ids, m.ID)
			}
		}
		var missing []MissingNode
		if len(ids) == 0 || AsksForChanges(q) {
			former, missing = c.findFormerImages(ctx, what)
		}
		changes.Images, changes.Names = slices.Concat(changes.Images, ids, former), append(changes.Names, what)
		if len(ids) == 0 {
			ids = former
		}
		if len(ids) == 0 {
			return q, q, c.unknownName(what, missing)
		}
		transfers.Images = append(transfers.Images, ids...)
	}
	return transfers, changes, nil
}

func (c *Cluster) unknownName(name string, missing []MissingNode) error {
	text := fmt.Sprintf("no image has the name %q, and no recorded change has it; for a deleted image, use its id", name)
	if c.Database == nil {
		text = "a node in front of another Image service knows no names but those of its changes: use the image's id"
	}
	for _, n := range missing {
		text += ". Missing: node " + n.Name + ", because " + n.Reason
	}
	return image.Errorf(image.NotFound, "%s", text)
}

// findName returns "" for a deleted image, and during an outage of the database. names has the earlier results.
func (c *Cluster) findName(ctx context.Context, id string, names map[string]string) string {
	if _, isKnown := names[id]; !isKnown && c.Database != nil && len(names) <= maxImages && ctx.Err() == nil {
		names[id] = ""
		if m, err := c.Database.Get(ctx, id); err == nil && m.Name != nil {
			names[id] = *m.Name
		}
	}
	return names[id]
}
