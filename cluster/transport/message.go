package transport

import (
	"encoding/json"
	"fmt"

	"glimpse/cachestore/chunk"
	"glimpse/cluster"
)

// Paths of protocol version 1. A node answers 404 to a path below PathPrefix that it does
// not know.
const (
	PathPrefix = "/glimpse/peer/v1/"
	PathOpen   = "/glimpse/peer/v1/open"
	PathStat   = "/glimpse/peer/v1/stat"
	PathDrop   = "/glimpse/peer/v1/drop"
	PathPing   = "/glimpse/peer/v1/ping"
	// PathDirect is a question of one direct.Service to another.
	PathDirect = "/glimpse/peer/v1/direct"
	// PathRoster is a question of one roster.Roster to another.
	PathRoster = "/glimpse/peer/v1/roster"
	// PathDiagnosis is a question by which nodes check each other.
	PathDiagnosis = "/glimpse/peer/v1/diagnosis"
	// PathUpstream is a question of one upstream.Service to another.
	PathUpstream = "/glimpse/peer/v1/upstream"
	// PathSupport requests a support report.
	PathSupport = "/glimpse/peer/v1/support"
	// PathMembers exchanges lists of nodes. PathLink turns the connection into a link on
	// which the node sends requests to the client. PathRelay turns it into a connection to
	// another node.
	PathMembers = "/glimpse/peer/v1/members"
	PathLink    = "/glimpse/peer/v1/link"
	PathRelay   = "/glimpse/peer/v1/via"
)

// addressee returns Message.To for a request to a node. All versions refuse a message for another name than their own. So a
// trial and a node that is no trial refuse each other, also where the database has given them the addresses, as in edge zones.
//
// Only invalidations pass. They do no harm, and while a trial on the real database ends or is upgraded, both kinds of node
// write the same records. Without them, each write would wait for the end of the leases.
func addressee(node, path string, isTrial bool) string {
	//mutate:false TestTrialAndOtherNodesRefuseEachOther
	//mutate:replace TestTrialAndOtherNodesRefuseEachOther path != PathDrop => true
	if isTrial && path != PathDrop {
		return cluster.TrialPrefix + node
	}
	return node
}

// MaxMemberList is the largest size of a list of nodes in bytes.
const MaxMemberList = 1 << 20

// MaxQuestion is the largest size of a question of Client.Ask in bytes, if its call has extraBytes. Otherwise the whole
// message must fit into MaxMessage.
const MaxQuestion = 128 << 10

// MaxMessage is the largest size of a message in bytes, without a member list and a question.
const MaxMessage = 16 << 10

// bytes
const (
	maxText    = 2 << 10
	maxAddress = 256
)

// objectJSON encodes a chunk.Object. Its texts may contain any bytes, which JSON strings
// can't. Each node determines MemoryOnly, Zone and Node by itself.
type objectJSON struct {
	Key       []byte        `json:"key"`
	Size      int64         `json:"size"`
	Validator []byte        `json:"validator,omitempty"`
	Ref       []byte        `json:"ref,omitempty"`
	Former    []byte        `json:"former,omitempty"`
	Purpose   chunk.Purpose `json:"for,omitempty"`
}

// Message is the body of every request. Each kind of request uses some of the fields.
type Message struct {
	cluster.Request
	To     string
	Off, N int64  // a range within one extent; N is -1 for an object of unknown size
	Image  string // id of the image that the receiver must forget
	Store  string // the sender's Object.OriginStore, which only selects slots
	// the dropped image has just received its data
	Uploaded bool
	After    cluster.Cursor // position of an inventory request
	// AcceptsCompressed allows compressed pieces.
	AcceptsCompressed bool
	// AcceptsZstd allows pieces that are parts of one zstd stream.
	AcceptsZstd bool
	// AcceptsLong allows long pieces. Their data has no checksum.
	AcceptsLong bool
	// RelayTo is the node that a relayed connection leads to. MemberList is a list of nodes
	// as JSON.
	RelayTo    string
	MemberList json.RawMessage
	// Question is a question of Client.Ask as JSON.
	Question json.RawMessage
}

type messageJSON struct {
	From     string            `json:"from"`
	Peer     string            `json:"peer,omitempty"`
	To       string            `json:"to"`
	Object   objectJSON        `json:"object"`
	Chunk    int64             `json:"chunk,omitempty"`
	Extent   int               `json:"extent,omitempty"`
	Level    cluster.OwnerKind `json:"level,omitempty"`
	Resident bool              `json:"resident_only,omitempty"`
	Doubt    bool              `json:"doubt,omitempty"`
	Store    string            `json:"store,omitempty"`
	Optional bool              `json:"optional,omitempty"`
	Off      int64             `json:"off,omitempty"`
	N        int64             `json:"n,omitempty"`
	Image    string            `json:"image,omitempty"`
	Uploaded bool              `json:"uploaded,omitempty"`
	After    []byte            `json:"after,omitempty"`
	Index    int               `json:"index,omitempty"`
	Packed   bool              `json:"packed,omitempty"`
	Zstd     bool              `json:"zstd,omitempty"`
	Long     bool              `json:"long,omitempty"`
	Through  string            `json:"through,omitempty"`
	Book     json.RawMessage   `json:"book,omitempty"`
	Trace    string            `json:"trace,omitempty"`
	Question json.RawMessage   `json:"question,omitempty"`
	Chain    cluster.Chain     `json:"chain,omitzero"`
	Follow   uint64            `json:"follow,omitempty"`
}

// Encode returns the message as the body of a request.
func (m Message) Encode() ([]byte, error) {
	b, err := json.Marshal(messageJSON{
		From: m.From, Peer: m.PeerAddress, To: m.To, Object: encodeObject(m.Object), Chunk: m.Geometry.ChunkSize, Extent: m.Geometry.ChunksPerExtent,
		Level: m.Owner, Resident: m.ResidentOnly, Doubt: m.SuspectCopy, Off: m.Off, N: m.N, Image: m.Image, Uploaded: m.Uploaded,
		After: []byte(m.After.Key), Index: m.After.Index,
		Packed: m.AcceptsCompressed, Zstd: m.AcceptsZstd, Long: m.AcceptsLong,
		Through: m.RelayTo, Book: m.MemberList, Trace: m.Trace, Question: m.Question, Optional: m.Optional, Store: m.Store,
		Chain: m.Chain, Follow: m.Follow,
	})
	if err == nil && (len(b) > MaxMessage+len(m.MemberList)+len(m.Question) || len(m.MemberList) > MaxMemberList || len(m.Question) > MaxQuestion) {
		err = fmt.Errorf("a message of %d bytes is larger than %d", len(b), MaxMessage)
	}
	return b, err
}

// DecodeMessage reads the body of a request. The content is not validated.
func DecodeMessage(b []byte) (Message, error) {
	var a messageJSON
	if err := json.Unmarshal(b, &a); err != nil {
		return Message{}, protocolError("an invalid message: %v", err)
	}
	return Message{
		Object: a.Object.decode(), Geometry: chunk.Geometry{ChunkSize: a.Chunk, ChunksPerExtent: a.Extent},
		Owner: a.Level, ResidentOnly: a.Resident, SuspectCopy: a.Doubt, From: a.From, PeerAddress: a.Peer, Trace: a.Trace, Optional: a.Optional,
		Chain: a.Chain, Follow: a.Follow,
		To: a.To, Off: a.Off, N: a.N, Image: a.Image, Uploaded: a.Uploaded, After: cluster.Cursor{Key: chunk.Key(a.After), Index: a.Index},
		AcceptsCompressed: a.Packed, AcceptsZstd: a.Zstd, AcceptsLong: a.Long, RelayTo: a.Through, MemberList: a.Book, Question: a.Question, Store: a.Store,
	}, nil
}

func encodeObject(o chunk.Object) objectJSON {
	return objectJSON{
		Key: []byte(o.Key), Size: o.Size, Validator: []byte(o.Validator), Ref: []byte(o.Ref),
		Former: []byte(o.FormerKey), Purpose: o.Purpose,
	}
}

func (o objectJSON) decode() chunk.Object {
	return chunk.Object{
		Key: chunk.Key(o.Key), Size: o.Size, Validator: string(o.Validator), Ref: string(o.Ref),
		FormerKey: chunk.Key(o.Former), Purpose: o.Purpose,
	}
}

// DecodeObject reads and validates the answer to Stat.
func DecodeObject(b []byte) (chunk.Object, error) {
	var o objectJSON
	if err := json.Unmarshal(b, &o); err != nil {
		return chunk.Object{}, protocolError("an invalid object: %v", err)
	}
	return o.decode(), ValidateObject(o.decode())
}

// ValidateObject returns an error for an object that no node can request. The key of a
// running upload is valid only inside its own process. A missing key is allowed, because a
// coordinator does not need it.
func ValidateObject(o chunk.Object) error {
	switch {
	case len(o.Key) > maxText || len(o.Validator) > maxText || len(o.Ref) > maxText || len(o.FormerKey) > maxText:
		return protocolError("a text longer than %d bytes", maxText)
	case o.Key.IsUpload() || o.FormerKey.IsUpload():
		return protocolError("the key of a running upload")
	case o.Size < -1:
		return protocolError("an invalid object size %d", o.Size)
	}
	return nil
}

// ErrGeometry says that two nodes divide objects into different chunks or extents, so they
// can't exchange data.
var ErrGeometry = fmt.Errorf("the nodes use different sizes of chunks or extents: %w", chunk.ErrUnavailable)

// ValidateRange returns an error if a node with geometry g can't answer the request.
// chunk.ErrRange: the range exceeds the object.
func (m Message) ValidateRange(g chunk.Geometry) error {
	if err := ValidateObject(m.Object); err != nil {
		return err
	}
	extent := g.ChunkSize * int64(g.ChunksPerExtent)
	switch {
	case m.Object.Key == "":
		return protocolError("a request without a key")
	//mutate:false TestRequestsWorkWithAndWithoutTLS/plain/invalid_requests
	case m.Geometry != g:
		return ErrGeometry
	case len(m.PeerAddress) > maxAddress:
		return protocolError("an address longer than %d bytes", maxAddress)
	case m.Owner < cluster.ZoneOwner || m.Owner > cluster.Reader:
		return protocolError("unknown kind of owner %d", m.Owner)
	case m.N == -1 && m.Object.Size == -1 && m.Off >= 0 && m.Off <= 1<<62:
		return nil // all data from Off on
	case m.Off < 0 || m.N <= 0 || m.Off > 1<<62 || m.N > extent || m.Off/extent != (m.Off+m.N-1)/extent:
		return protocolError("%d bytes at offset %d are not within one extent", m.N, m.Off)
	case m.Object.Size >= 0 && m.Off+m.N > m.Object.Size:
		return chunk.ErrRange
	}
	return nil
}
