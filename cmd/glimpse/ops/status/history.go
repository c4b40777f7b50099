package status

import (
	"context"
	"sync"
	"time"
)

const (
	historyStep   = 5 * time.Second
	historyLength = 60 // steps, which are 5 minutes
)

// History has the traffic in the last steps, the newest at the end. All lists have the same length.
type History struct {
	Step    int64   `json:"step_seconds"`
	Clients []int64 `json:"clients_bytes"` // sent to clients in each step
	Stores  []int64 `json:"stores_bytes"`  // read from image stores
	Peers   []int64 `json:"peers_bytes"`   // read from other nodes
}

// add adds the traffic of another node. Its steps may begin at other times: the result is exact to one step.
func (h *History) add(o History) {
	for _, s := range []struct {
		to   *[]int64
		from []int64
	}{{&h.Clients, o.Clients}, {&h.Stores, o.Stores}, {&h.Peers, o.Peers}} {
		from := s.from[max(0, len(s.from)-historyLength):]
		if missing := len(from) - len(*s.to); missing > 0 {
			*s.to = append(make([]int64, missing, historyLength), *s.to...)
		}
		first := len(*s.to) - len(from)
		for i, v := range from {
			(*s.to)[first+i] += v
		}
	}
}

func (h History) savings() Savings {
	var clients, stores int64
	for _, n := range h.Clients {
		clients += n
	}
	for _, n := range h.Stores {
		stores += n
	}
	return newSavings(clients, stores)
}

type recorder struct {
	mu      sync.Mutex
	last    Traffic
	history History
}

// run adds a step every historyStep, until ctx ends.
func (r *recorder) run(ctx context.Context, measure func() Traffic) {
	tick := time.Tick(historyStep)
	r.start(measure())
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			r.record(measure())
		}
	}
}

func (r *recorder) start(now Traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = now
}

func (r *recorder) record(now Traffic) {
	r.mu.Lock()
	defer r.mu.Unlock()
	push := func(list *[]int64, n int64) {
		*list = append((*list)[max(0, len(*list)-historyLength+1):], max(0, n))
	}
	push(&r.history.Clients, now.Clients-r.last.Clients)
	push(&r.history.Stores, now.Stores-r.last.Stores)
	push(&r.history.Peers, now.Peers-r.last.Peers)
	r.last = now
}

func (r *recorder) snapshot() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := History{Step: int64(historyStep / time.Second), Clients: []int64{}, Stores: []int64{}, Peers: []int64{}}
	h.add(r.history)
	return h
}
