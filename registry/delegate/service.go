package delegate

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"glimpse/registry"
	"glimpse/registry/base/pause"
)

// Database is the part of the registry that a node always reaches itself.
type Database interface {
	registry.Calls
	LiveNodes(ctx context.Context) ([]registry.NodeRow, error)
	RoundTrip() time.Duration
	Reachable() (reachable bool, since time.Time)
	ReadOnly() (readOnly bool, since time.Time)
}

// Config configures a Service. All fields are required.
type Config struct {
	Self     string        // id of this node
	Epoch    func() uint32 // of its row in the node table
	Database Database
	// MayBeFar is false for a node that runs all its transactions itself.
	MayBeFar bool
	// Version names the program. Settings is a digest of the configuration that decides what a transaction writes.
	Version, Settings string
	// IsMember reports whether the cluster has a running node that is no client node.
	IsMember func(id string) bool
	// Ask sends a question of at most MaxQuestion bytes to Service.Answer of another node.
	Ask         func(ctx context.Context, n registry.NodeRow, question []byte) ([]byte, error)
	MaxQuestion int
	Log         *slog.Logger
}

// maxCalls leaves connections to the delegate for other requests, such as the invalidation of records.
const maxCalls = 12

// maxCallsOfImage leaves calls for other images while one image is locked.
const maxCallsOfImage = 8

// Service is one node, as a caller and as a delegate. With a nil Service, all operations run on this node.
type Service struct {
	cfg    Config
	calls  *pause.Slots  // by image
	wanted chan struct{} // starts a search

	mu       sync.Mutex
	handlers map[string]handler // by the name of the operation
	delegate *registry.NodeRow  // nil: none
	obstacle error              // why the last search has found none
	searched chan struct{}      // closed at the end of the next search; nil: operations wait for no search
}

// New returns a Service. Its owner defines the operations, and then calls Run.
func New(c Config) *Service {
	return &Service{
		cfg: c, handlers: map[string]handler{}, calls: pause.NewSlots(maxCalls, maxCallsOfImage),
		wanted: make(chan struct{}, 1), searched: make(chan struct{}),
	}
}
