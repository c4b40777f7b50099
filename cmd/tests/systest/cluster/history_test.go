package cluster

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"glimpse/bench/testkit"
)

// operation is a request for an image, and response is its result.
type operation struct {
	kind  string // show, patch, deactivate, reactivate or delete
	prop  int    // patch: index of the property
	value int    // patch: new value
	node  int
	id    int // number in the history
}

type response struct {
	known bool // false: the outcome is unknown; the operation may take effect now, later or never
	gone  bool // the image does not exist
	shown bool // the response contains the state
	state state
}

// state is the part of an image that histories check.
type state struct {
	gone, off bool
	props     [2]int
}

// apply returns the state after the operation.
func (d operation) apply(s state) state {
	if s.gone {
		return s
	}
	switch d.kind {
	case "patch":
		s.props[d.prop] = d.value
	case "deactivate":
		s.off = true
	case "reactivate":
		s.off = false
	case "delete":
		s = state{gone: true}
	}
	return s
}

// versions contains the states of an image that a read may return. They are the states since
// the last acknowledged change.
type versions struct {
	states [8]state // the last n states; the newest is last
	by     [8]int   // operations that caused the states
	n      int
}

func (p versions) current() state { return p.states[p.n-1] }

// append adds a state. If there is no space, the oldest state is dropped, and reads may no
// longer return it.
func (p versions) append(s state, by int) versions {
	if p.n == len(p.states) {
		copy(p.states[:], p.states[1:])
		copy(p.by[:], p.by[1:])
		p.n--
	}
	p.states[p.n], p.by[p.n] = s, by
	p.n++
	return p
}

// acknowledge removes the states before an acknowledged operation. Reads may no longer
// return them.
func (p versions) acknowledge(by int) versions {
	for i := range p.n {
		if p.by[i] != by {
			continue
		}
		q := versions{n: p.n - i}
		copy(q.states[:], p.states[i:p.n])
		copy(q.by[:], p.by[i:p.n])
		return q
	}
	return p // a later operation has already removed them
}

// imageModel describes the valid behavior of one image. A change takes effect at one moment
// between its request and its response. Until the response, reads may return the state
// before or after the change. After the response, they must return the new state. A change
// without a response may take effect at any later time, or never. When a read has returned
// its value, the old state may remain in the caches until the leases expire.
var imageModel = porcupine.Model{
	Init: func() any { return versions{n: 1} },
	Step: func(at, in, out any) (bool, any) {
		p, d, r := at.(versions), in.(operation), out.(response)
		switch {
		case d.kind == "seal":
			return true, p.acknowledge(d.id)
		case d.kind == "show":
			for _, s := range p.states[:p.n] {
				if r.gone && s.gone || !r.gone && s == r.state {
					return true, p
				}
			}
			return false, p
		case r.known && r.gone:
			return p.current().gone, p
		case r.known && p.current().gone:
			return false, p
		}
		next := d.apply(p.current())
		return !r.shown || r.state == next, p.append(next, d.id)
	},
	DescribeOperation: func(in, out any) string {
		d, r := in.(operation), out.(response)
		s := fmt.Sprintf("node %d: %s", d.node+1, d.kind)
		if d.kind == "patch" {
			s += fmt.Sprintf(" %d=%d", d.prop, d.value)
		}
		switch {
		case !r.known:
			return s + ": ?"
		case r.gone:
			return s + ": gone"
		case r.shown:
			return s + fmt.Sprintf(": %+v", r.state)
		}
		return s + ": done"
	},
	DescribeState: func(s any) string { return fmt.Sprintf("%+v", s) },
}

// history contains the operations of all clients on one image.
type history struct {
	id    string
	begun time.Time
	lease time.Duration // how long a node may serve the state before a change without a response

	mu   sync.Mutex
	ops  []porcupine.Operation
	open int
}

func newHistory(id string, lease time.Duration) *history {
	return &history{id: id, begun: time.Now(), lease: lease}
}

// record adds an operation that has just received its response.
func (h *history) record(client int, d operation, asked time.Time, r response) {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := porcupine.Operation{ClientId: client, Input: d, Call: int64(asked.Sub(h.begun)), Output: r, Return: int64(time.Since(h.begun))}
	if !r.known {
		op.Return = math.MaxInt64
		if d.kind != "show" {
			h.open++
		}
	}
	h.ops = append(h.ops, op)
}

// firstSeen returns the time at which each value of a property was first read.
func (h *history) firstSeen() map[[2]int]int64 {
	first := map[[2]int]int64{}
	for _, op := range h.ops {
		r := op.Output.(response)
		if !r.shown {
			continue
		}
		for i, v := range r.state.props {
			if at, ok := first[[2]int{i, v}]; !ok || op.Return < at {
				first[[2]int{i, v}] = op.Return
			}
		}
	}
	return first
}

// check searches for a valid order of the operations. It ignores changes without a response
// whose value was never read.
func (h *history) check(patience time.Duration) (porcupine.CheckResult, porcupine.LinearizationInfo, int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var ops []porcupine.Operation
	checked, sight := 0, h.firstSeen()
	for i, op := range h.ops {
		d, r := op.Input.(operation), op.Output.(response)
		at, seen := sight[[2]int{d.prop, d.value}]
		if !r.known && (d.kind == "show" || d.kind == "patch" && !seen) {
			continue
		}
		d.id = i + 1
		op.Input = d
		ops = append(ops, op)
		checked++
		if d.kind == "show" || !r.known && d.kind != "patch" {
			continue
		}
		known := op.Return
		if !r.known {
			known = at + int64(h.lease)
		}
		ops = append(ops, porcupine.Operation{ClientId: op.ClientId, Input: operation{kind: "seal", id: d.id}, Call: known + 1, Output: r, Return: known + 1})
	}
	result, info := porcupine.CheckOperationsVerbose(imageModel, ops, patience)
	return result, info, checked
}

// explain logs the operations around the first violation, and writes a file with a diagram
// of the history.
func (h *history) explain(t *testing.T, info porcupine.LinearizationInfo) {
	t.Helper()
	f, err := os.CreateTemp("", "glimpse-history-*.html")
	testkit.Must(t, err)
	defer f.Close()
	testkit.Must(t, porcupine.Visualize(imageModel, info, f))
	var longest []porcupine.Operation
	for _, part := range info.PartialLinearizationsOperations() {
		for _, ops := range part {
			if len(ops) > len(longest) {
				longest = ops
			}
		}
	}
	placed := map[[2]int64]bool{}
	for _, op := range longest {
		placed[[2]int64{op.Call, op.Return}] = true
	}
	var stuck int64 = math.MaxInt64
	for _, op := range h.ops {
		if !placed[[2]int64{op.Call, op.Return}] {
			stuck = min(stuck, op.Return)
		}
	}
	var around strings.Builder
	ops := slices.SortedFunc(slices.Values(h.ops), func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for _, op := range ops {
		if op.Call <= stuck && (op.Return > stuck-int64(time.Second) || op.Input.(operation).kind != "show") {
			mark := ""
			if !placed[[2]int64{op.Call, op.Return}] {
				mark = "  <- no place"
			}
			fmt.Fprintf(&around, "\n%9.1f %9.1f ms %s%s", float64(op.Call)/1e6, min(float64(op.Return)/1e6, 1e6), imageModel.DescribeOperation(op.Input, op.Output), mark)
		}
	}
	t.Errorf("image %s: no order of the %d operations explains the responses; the longest valid part has %d. See %s%s", h.id, len(h.ops), len(longest), f.Name(), around.String())
}

// The checker accepts valid histories and rejects invalid ones.
func TestHistoryCheckerFindsViolations(t *testing.T) {
	type op struct {
		d        operation
		asked    int64
		answered int64
		r        response
	}
	patch := func(v int) operation { return operation{kind: "patch", value: v} }
	show := operation{kind: "show"}
	ok, open, gone := response{known: true}, response{}, response{known: true, gone: true}
	reads := func(v int) response { return response{known: true, shown: true, state: state{props: [2]int{v, 0}}} }
	for name, c := range map[string]struct {
		may bool
		ops []op
	}{
		"read after write":                               {true, []op{{patch(1), 0, 10, reads(1)}, {show, 11, 12, reads(1)}}},
		"stale":                                          {false, []op{{patch(1), 0, 10, reads(1)}, {show, 11, 12, reads(0)}}},
		"either beside the write":                        {true, []op{{patch(1), 0, 10, reads(1)}, {show, 1, 2, reads(0)}, {show, 3, 4, reads(1)}}},
		"back again beside the write":                    {true, []op{{patch(1), 0, 10, reads(1)}, {show, 1, 2, reads(1)}, {show, 3, 4, reads(0)}}},
		"an unknown result, applied late":                {true, []op{{patch(1), 0, 10, open}, {show, 11, 12, reads(0)}, {show, 13, 14, reads(1)}}},
		"unknown, and never done":                        {true, []op{{patch(1), 0, 10, open}, {show, 11, 12, reads(0)}}},
		"an unknown result, visible only to some":        {true, []op{{patch(1), 0, 10, open}, {show, 11, 12, reads(1)}, {show, 13, 14, reads(0)}}},
		"unknown, and back again after a lease":          {false, []op{{patch(1), 0, 10, open}, {show, 11, 12, reads(1)}, {show, 18, 19, reads(0)}}},
		"an unknown result, after a later write":         {false, []op{{patch(1), 0, 10, open}, {patch(2), 11, 12, reads(2)}, {show, 13, 14, reads(0)}}},
		"an unknown result, applied after a later write": {true, []op{{patch(1), 0, 10, open}, {patch(2), 11, 12, reads(2)}, {show, 13, 14, reads(1)}}},
		"a read during the deletion":                     {true, []op{{operation{kind: "delete"}, 0, 10, ok}, {show, 1, 2, gone}, {show, 3, 4, reads(0)}}},
		"a second deactivation is unknown":               {false, []op{{operation{kind: "deactivate"}, 0, 90, open}, {operation{kind: "deactivate"}, 1, 10, ok}, {show, 11, 12, reads(0)}}},
		"a lost update":                                  {false, []op{{patch(1), 0, 10, reads(1)}, {operation{kind: "patch", prop: 1, value: 5}, 11, 12, response{known: true, shown: true, state: state{props: [2]int{0, 5}}}}}},
		"a deleted image is visible":                     {false, []op{{operation{kind: "delete"}, 0, 10, ok}, {show, 11, 12, reads(0)}}},
		"an image disappears without a deletion":         {false, []op{{show, 0, 1, gone}}},
		"a deactivated image is readable":                {false, []op{{operation{kind: "deactivate"}, 0, 10, ok}, {show, 11, 12, reads(0)}}},
		"two concurrent writes in any order":             {true, []op{{patch(1), 0, 10, reads(1)}, {patch(2), 0, 10, reads(2)}, {show, 11, 12, reads(1)}}},
	} {
		h := newHistory(name, 50)
		for i, o := range c.ops {
			h.record(i, o.d, h.begun, o.r)
			at := &h.ops[len(h.ops)-1]
			at.Call = 10 * o.asked
			if o.r.known {
				at.Return = 10 * o.answered
			}
		}
		if got, _, _ := h.check(time.Minute); (got == porcupine.Ok) != c.may {
			t.Errorf("%s: %v", name, got)
		}
	}
}
