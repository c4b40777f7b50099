package transport

import (
	"encoding/json"
	"fmt"
	"slices"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// The paths for rebalancing, and for the status of a node.
const (
	PathInventory = "/glimpse/peer/v1/list"
	PathTakeOver  = "/glimpse/peer/v1/take"
	PathPopular   = "/glimpse/peer/v1/popular"
	PathReport    = "/glimpse/peer/v1/report"
)

// MaxAnswer is the largest answer to a call in bytes: one frame.
const MaxAnswer = MaxFrameData

// Largest encoded size of an object without its texts, and of a run.
const (
	maxObjectSize = 140
	maxRunSize    = 24
)

// NewInventoryMessage returns the message for an inventory request.
func NewInventoryMessage(q cluster.InventoryRequest) Message {
	return Message{From: q.From, Geometry: q.Geometry, Owner: q.Owner, After: q.After}
}

// InventoryRequest returns the inventory request of a message. It returns an error if a node
// with geometry g can't answer it.
func (m Message) InventoryRequest(g chunk.Geometry) (cluster.InventoryRequest, error) {
	switch {
	case m.Geometry != g:
		return cluster.InventoryRequest{}, ErrGeometry
	case m.Owner != cluster.ZoneOwner && m.Owner != cluster.HomeOwner:
		return cluster.InventoryRequest{}, protocolError("unknown kind of owner %d", m.Owner)
	case len(m.After.Key) > maxText || m.After.Index < 0:
		return cluster.InventoryRequest{}, protocolError("an invalid cursor")
	}
	return cluster.InventoryRequest{From: m.From, Geometry: m.Geometry, Owner: m.Owner, After: m.After}, nil
}

type pageJSON struct {
	Holdings []cachedObjectJSON `json:"holdings,omitempty"`
	After    []byte             `json:"after,omitempty"`
	Index    int                `json:"index,omitempty"`
}

type cachedObjectJSON struct {
	Object objectJSON `json:"object"`
	Runs   [][2]int   `json:"runs"`
}

// PageBudget is the space that is left in an inventory page.
type PageBudget struct{ left int }

// NewPageBudget returns the budget of an empty page.
func NewPageBudget() PageBudget { return PageBudget{MaxAnswer - maxText*4/3 - 256} } // the cursor and the JSON around it

// ReserveObject reserves space for an object with one run. It returns false if the page is
// full.
func (f *PageBudget) ReserveObject(o chunk.Object) bool {
	return f.reserve(maxObjectSize + maxRunSize + (len(o.Key)+len(o.Validator)+len(o.Ref)+6)*4/3)
}

// ReserveRun reserves space for another run. It returns false if the page is full.
func (f *PageBudget) ReserveRun() bool { return f.reserve(maxRunSize) }

func (f *PageBudget) reserve(n int) bool {
	if f.left < n {
		return false
	}
	f.left -= n
	return true
}

// EncodePage returns a page as the answer to an inventory request.
func EncodePage(p cluster.InventoryPage) ([]byte, error) {
	to := pageJSON{After: []byte(p.Next.Key), Index: p.Next.Index, Holdings: make([]cachedObjectJSON, len(p.Objects))}
	for i, h := range p.Objects {
		to.Holdings[i].Object = encodeObject(h.Object)
		for _, r := range h.Runs {
			to.Holdings[i].Runs = append(to.Holdings[i].Runs, [2]int{r.First, r.Count})
		}
	}
	b, err := json.Marshal(to)
	if err == nil && len(b) > MaxAnswer {
		err = fmt.Errorf("a page of %d bytes is larger than %d", len(b), MaxAnswer)
	}
	return b, err
}

// DecodePage reads and checks an answer. It accepts only chunks that the objects have, in
// order, and a cursor behind the one of the request.
func DecodePage(b []byte, q cluster.InventoryRequest) (cluster.InventoryPage, error) {
	var in pageJSON
	if err := json.Unmarshal(b, &in); err != nil {
		return cluster.InventoryPage{}, protocolError("an invalid inventory page: %v", err)
	}
	p := cluster.InventoryPage{Next: cluster.Cursor{Key: chunk.Key(in.After), Index: in.Index}}
	for _, h := range in.Holdings {
		one := cluster.CachedObject{Object: h.Object.decode()}
		for _, r := range h.Runs {
			one.Runs = append(one.Runs, cluster.ChunkRun{First: r[0], Count: r[1]})
		}
		p.Objects = append(p.Objects, one)
	}
	//mutate:replace TestInvalidPagesAreRejected p.Next != (cluster.Cursor{}) && !q.After.Less(p.Next) || =>
	if p.Next != (cluster.Cursor{}) && !q.After.Less(p.Next) || len(p.Next.Key) > maxText || p.Next.Index < 0 {
		return p, protocolError("a page whose next cursor is not behind its beginning")
	}
	last := chunk.Key("")
	for _, h := range p.Objects {
		if err := validateCachedObject(h, q.Geometry); err != nil {
			return p, err
		}
		if h.Object.Key <= last {
			return p, protocolError("objects out of order")
		}
		last = h.Object.Key
	}
	return p, nil
}

func validateCachedObject(h cluster.CachedObject, g chunk.Geometry) error {
	o := h.Object
	if err := ValidateObject(o); err != nil {
		return err
	}
	if o.Key == "" || o.Size <= 0 || o.Size > 1<<62 {
		return protocolError("an object with an invalid size of %d bytes", o.Size)
	}
	next, count := 0, g.ChunkCount(o.Size)
	bad := slices.ContainsFunc(h.Runs, func(r cluster.ChunkRun) bool {
		//mutate:replace TestInvalidPagesAreRejected r.Count > count-r.First => false
		bad := r.First < next || r.Count <= 0 || r.First >= count || r.Count > count-r.First
		next = r.First + r.Count
		return bad
	})
	if bad {
		return protocolError("chunks outside of the object")
	}
	return nil
}

// DecodeTransferStats reads and checks the answer to RequestTakeOver.
func DecodeTransferStats(b []byte) (a cluster.TransferStats, err error) {
	if json.Unmarshal(b, &a) != nil || a.Chunks < 0 || a.Bytes < 0 || a.Remaining < 0 {
		return cluster.TransferStats{}, protocolError("invalid transfer statistics")
	}
	return a, nil
}
