package api

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/ask"
	"glimpse/registry/image"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// The registry refuses the repetition of an upload that it knows; see registry.UploadRequest. During an outage, the
// first request may reach the registry after its repetition, or never. So the nodes note each upload when it arrives,
// before anything can make it wait.

const (
	maxArrivals = 10_000    // that a node remembers; it forgets the oldest ones
	arrivalAge  = time.Hour // after which an arrival does not count. Clients repeat a request within minutes
	// arrivalTimeout is the longest time for which an upload waits for the answers of other nodes.
	arrivalTimeout = time.Second
	arrivalKind    = "arrival"
)

// Peers are the other nodes of the cluster.
type Peers interface {
	// Others returns their ids.
	Others() []string
	// Ask calls Server.Answer on another node.
	Ask(ctx context.Context, node string, question []byte) (answer []byte, err error)
}

// arrival is a request with the data of an image and with a request id.
type arrival struct {
	Upload [sha256.Size]byte `json:"id"`     // hash of the image id and the request id
	Number uint64            `json:"number"` // random: distinguishes the request from its repetitions
	Size   int64             `json:"size"`   // -1: unknown
	at     time.Time         // by the clock of this node
}

// arrivalQuestion tells another node about an arrival. It has an age instead of a time, because clocks differ.
type arrivalQuestion struct {
	Kind    string        `json:"kind"`
	Arrival arrival       `json:"arrival"`
	Age     time.Duration `json:"age"`
}

// arrivals has the first arrival of each upload.
type arrivals struct {
	mu    sync.Mutex
	first *simplelru.LRU[[sha256.Size]byte, *firstArrival]
}

type firstArrival struct {
	arrival
	repeated bool
}

func newArrivals() *arrivals {
	first, _ := simplelru.NewLRU[[sha256.Size]byte, *firstArrival](maxArrivals, nil) // fails only for a size of 0
	return &arrivals{first: first}
}

// continues reports whether the request may have only the rest of the first one of its upload.
func (a arrival) continues(first arrival) bool {
	return a.Number != first.Number && (a.Size < 0 || a.Size != first.Size)
}

// add notes an arrival, and returns the first one of its upload.
func (all *arrivals) add(a arrival) arrival {
	all.mu.Lock()
	defer all.mu.Unlock()
	first, known := all.first.Get(a.Upload)
	if !known || a.at.Before(first.at) || time.Since(first.at) > arrivalAge {
		all.first.Add(a.Upload, &firstArrival{arrival: a})
		return a
	}
	first.repeated = first.repeated || a.Number != first.Number
	return first.arrival
}

// remove forgets an arrival, unless a repetition has followed.
func (all *arrivals) remove(a arrival) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if first, known := all.first.Peek(a.Upload); known && first.Number == a.Number && !first.repeated {
		all.first.Remove(a.Upload)
	}
}

// Answer notes an upload that has arrived at another node. The answer is the first arrival of this upload.
func (s *Server) Answer(_ context.Context, question []byte) ([]byte, error) {
	var q arrivalQuestion
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("an invalid question: %w", err)
	}
	if q.Kind != arrivalKind {
		return nil, fmt.Errorf("an unknown question %.64q: %w", q.Kind, chunk.ErrNotFound)
	}
	q.Arrival.at = time.Now().Add(-q.Age)
	return json.Marshal(s.arrivals.add(q.Arrival))
}

// uploadOrder is the place of a request among the requests of its upload. It is nil for all other requests.
type uploadOrder struct {
	arrival
	server  *Server
	shared  bool // the other nodes were told
	partial bool // the request may have only the rest of an earlier one
}

// noteArrival notes the request if it is an upload with a request id. It does not wait.
func (r *request) noteArrival() {
	request := r.header(requestIDHeader)
	if request == "" || !r.sendsImage() {
		return
	}
	escaped, _ := r.uploadTarget()
	id, errID := url.PathUnescape(escaped)
	size, errSize := r.declaredSize()
	if errID != nil || errSize != nil {
		return // the request is refused, and so are its repetitions
	}
	upload := sha256.Sum256([]byte(strings.ToLower(id) + " " + request))
	a := arrival{Upload: upload, Number: rand.Uint64(), Size: size, at: r.start} //nolint:gosec // no secret
	r.http.SetUserValue(orderKey, &uploadOrder{arrival: a, server: r.server, partial: a.continues(r.server.arrivals.add(a))})
}

// orderKey is the user value with the uploadOrder of a request.
const orderKey = "upload order"

func (r *request) order() *uploadOrder {
	o, _ := r.http.UserValue(orderKey).(*uploadOrder)
	return o
}

// share tells the other nodes about the request, once, and asks them for an earlier one. So the order also counts
// if the repetition goes to another node, or if this node fails. A node that does not answer is left out.
func (o *uploadOrder) share(ctx context.Context) {
	if o == nil || o.shared {
		return
	}
	o.shared = true
	peers := o.server.cfg.Peers
	if peers == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, arrivalTimeout)
	defer cancel()
	question := arrivalQuestion{Kind: arrivalKind, Arrival: o.arrival, Age: time.Since(o.at)}
	partial, _ := ask.All(peers.Others(), ask.AtOnce, func(node string) (bool, error) {
		first, err := ask.Node[arrival](ctx, peers.Ask, node, question)
		if err != nil || !o.continues(first) {
			return false, err
		}
		first.at = o.at.Add(-1) // this node must not take the repetition for the first request
		o.server.arrivals.add(first)
		return true, nil
	})
	o.partial = o.partial || slices.Contains(partial, true)
}

// check returns registry.ErrPartialUpload if the request may have only the rest of an earlier one.
func (o *uploadOrder) check(ctx context.Context) error {
	o.share(ctx)
	//mutate:false TestRepetitionDoesNotOvertakeItsUpload
	if o != nil && o.partial {
		return registry.ErrPartialUpload
	}
	return nil
}

// end is called with the result of the request. A request that was refused at once for a mistake of the client does
// not count, so that the client can correct it. A conflict can pass by itself, like an outage.
func (o *uploadOrder) end(ctx context.Context, err error) {
	switch image.KindOf(err) {
	case image.Invalid, image.Unauthenticated, image.Forbidden, image.NotFound, image.TooLarge, image.Unsupported:
		if o != nil && !o.shared {
			o.server.arrivals.remove(o.arrival)
		}
	default:
		o.share(ctx)
	}
}
