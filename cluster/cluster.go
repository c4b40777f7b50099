package cluster

import (
	"context"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/cluster/placement"
)

// TrialPrefix precedes the names by which the nodes of a trial recognize each other: the label of the gossip, and the
// addressee of a request. No label in a certificate and no node id can begin with it.
const TrialPrefix = "trial:"

// Members is the list of nodes as one node sees it.
type Members interface {
	Self() placement.Node
	Placement() *placement.Map
	// Watch calls fn after each change, one call at a time. stop waits for a running call.
	Watch(fn func(old, now *placement.Map)) (stop func())
}

// OwnerKind says as which kind of owner a node answers a request.
type OwnerKind uint8

// The owner in a zone reads from the home owner. The home owner reads the origin. If the origin is
// another Image service, the reader of the image reads it for all home owners. In a node with stores, a reader reads them
// for a home owner that can't.
const (
	ZoneOwner OwnerKind = iota + 1
	HomeOwner
	Reader
)

// Request describes the data that one node requests from another.
type Request struct {
	Object   chunk.Object
	Geometry chunk.Geometry // the requesting node's geometry; a node with another one refuses the request
	Owner    OwnerKind
	// ResidentOnly requests only data that the node has, or is already fetching from the
	// next level.
	ResidentOnly bool
	// SuspectCopy says that the chunk from this node had a wrong digest, so the node checks
	// its own copy. It is used with ResidentOnly.
	SuspectCopy bool
	// Optional says that the requesting node works well, and can get the data without this node.
	Optional bool
	From     string // id of the requesting node
	// PeerAddress is the host:port of the requesting node's peer listener, or "". A node
	// that does not know the requesting node yet can use it to connect back.
	PeerAddress string
	// Trace is the traceparent (W3C Trace Context) of the request that needs the data; "": it is
	// not traced.
	Trace string
	Chain Chain
	// Follow asks a relay for the data of its fetch with this id; see OtherOwnerError. It is used with ResidentOnly.
	Follow uint64
}

// Peers sends requests to other nodes.
type Peers interface {
	// OpenRange requests n bytes from off, within one extent. It returns errors that are
	// known before the first byte. The stream returns later ones, such as a lost connection.
	OpenRange(ctx context.Context, at placement.Node, q Request, off, n int64) (chunk.Stream, error)
	// Stat makes the coordinator of an object find its size and validator.
	Stat(ctx context.Context, at placement.Node, o chunk.Object) (chunk.Object, error)
	// Drop makes a node forget a cached record, and returns after it has. uploaded announces
	// that the image has just received its data.
	Drop(ctx context.Context, at placement.Node, imageID string, uploaded bool) error
}

// Errors that a peer returns instead of data.
var (
	ErrUnresolved  = chunk.ErrUnresolved
	ErrNotResident = chunk.ErrNotResident
	// ErrBusy says that a request for resident data would have to wait for a free slot.
	ErrBusy = fmt.Errorf("the peer is busy: %w", ErrNotResident)
	// ErrUnreachable covers a missing connection, a stalled one and invalid data. The caller
	// may try another peer.
	ErrUnreachable = fmt.Errorf("the peer does not answer: %w", chunk.ErrUnavailable)
	// ErrUnsupported says that the peer runs an older version that does not know the
	// request.
	ErrUnsupported = fmt.Errorf("it does not support this request: %w", ErrUnreachable)
)
