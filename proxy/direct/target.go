package direct

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Offer describes how clients can download from a node now. The zero value offers nothing.
type Offer struct {
	Auth  string `json:"auth"`            // how the node checks callers
	HTTP  string `json:"http,omitempty"`  // host:port
	HTTPS string `json:"https,omitempty"` // host:port, for which the certificate of the node is valid
	Load  int    `json:"load"`            // downloads that run or are about to begin

	// Missed counts the downloads with the ticket of the question that were announced and have not arrived.
	Missed int `json:"missed,omitempty"`
	// Declined says that the node has not taken the announcement, because of its load.
	Declined bool `json:"declined,omitempty"`
}

// question asks a node for its Offer.
type question struct {
	Ticket   string `json:"ticket"`
	Announce bool   `json:"announce,omitempty"` // the client will be redirected to the node
	// DeclineFrom is the load from which the node declines the announcement. 0: it never does.
	DeclineFrom int `json:"decline_from,omitempty"`
}

const (
	// arrivalTime is the time for which an announced download counts as load.
	arrivalTime = 3 * time.Second
	// travelTime is the time in which an announced download is on its way, and not missed. Clients with one address share a
	// ticket, and must spread by the load. Clients wait at least twice as long before they repeat a request.
	travelTime = 250 * time.Millisecond
	// missedTime is the time for which a download that has not arrived is remembered. A client needs minutes to give up
	// a connection that a firewall drops.
	missedTime = 15 * time.Minute
	// maxTickets limits the remembered tickets, and maxMissed the announcements for each.
	maxTickets, maxMissed = 10_000, 64
)

// announcements are the downloads that other nodes have redirected to this one, and that have not arrived.
type announcements struct {
	mu      sync.Mutex
	tickets *simplelru.LRU[string, []time.Time] // the oldest announcement first
	recent  []announcement                      // within arrivalTime, the oldest first
}

type announcement struct {
	ticket string
	at     time.Time
}

func newAnnouncements() *announcements {
	tickets, _ := simplelru.NewLRU[string, []time.Time](maxTickets, nil) // fails only for a size below 1
	return &announcements{tickets: tickets}
}

// count returns the downloads that are about to begin, and those with the ticket that have not arrived.
func (a *announcements) count(ticket string) (expected, missed int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for len(a.recent) > 0 && time.Since(a.recent[0].at) > arrivalTime {
		a.recent = a.recent[1:]
	}
	times, _ := a.tickets.Peek(ticket)
	for _, at := range times {
		if age := time.Since(at); age > travelTime && age <= missedTime {
			missed++
		}
	}
	return len(a.recent), missed
}

func (a *announcements) add(ticket string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	times, _ := a.tickets.Peek(ticket)
	a.tickets.Add(ticket, append(times[max(0, len(times)+1-maxMissed):], time.Now()))
	a.recent = append(a.recent[max(0, len(a.recent)+1-maxTickets):], announcement{ticket, time.Now()})
}

// arrive forgets all misses of the ticket, because its client can reach this node.
func (a *announcements) arrive(ticket string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tickets.Remove(ticket)
	if i := slices.IndexFunc(a.recent, func(r announcement) bool { return r.ticket == ticket }); i >= 0 {
		a.recent = slices.Delete(a.recent, i, i+1)
	}
}

// Arrive notes that a redirected client has reached this node.
func (s *Service) Arrive(ticket string) { s.announced.arrive(ticket) }

// Answer answers the question of another node.
func (s *Service) Answer(_ context.Context, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil || len(q.Ticket) != ticketLength {
		return nil, errors.New("direct: the question is invalid")
	}
	return json.Marshal(s.offer(q))
}

func (s *Service) offer(q question) Offer {
	o := s.cfg.Offer()
	expected, missed := s.announced.count(q.Ticket)
	o.Load, o.Missed = o.Load+expected, missed
	o.Declined = q.DeclineFrom > 0 && o.Load >= q.DeclineFrom
	if q.Announce && !o.Declined {
		s.announced.add(q.Ticket)
	}
	return o
}
