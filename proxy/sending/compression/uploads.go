package compression

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"glimpse/backends/httpread"
	"glimpse/registry/base/ask"
	"glimpse/registry/image"
)

const (
	// maxUploadWindow is the window of the program zstd up to level 8.
	maxUploadWindow = 2 << 20
	// decoderBytes is the memory of a decoder with this window. docs/configuration.md names it, and maxUploads.
	decoderBytes = 4 << 20
	maxUploads   = 32
	// askTimeout limits the wait for the nodes that may have an upload.
	askTimeout = time.Second
)

// Uploads are the compressed uploads that a node receives. A few bytes can stand for minutes of work, so the sockets
// no longer slow a client down. The client asks for the Progress instead, on any node.
type Uploads struct {
	node  string
	peers Peers
	limit int

	mu      sync.Mutex
	running []*Upload
}

// Peers are the other nodes of the cluster.
type Peers interface {
	// Others returns their ids.
	Others() []string
	// Ask calls Uploads.Answer on another node.
	Ask(ctx context.Context, node string, question []byte) (answer []byte, err error)
}

// NewUploads gives the decoders at most an eighth of the runtime's memory limit. peers is nil without a cluster.
func NewUploads(node string, peers Peers) *Uploads {
	return &Uploads{node: node, peers: peers, limit: int(min(maxUploads, debug.SetMemoryLimit(-1)/8/decoderBytes))}
}

// UploadID names an upload among the nodes.
type UploadID [sha256.Size]byte

// NewUploadID includes the caller, so that nobody else learns the progress. The client chooses the key.
func NewUploadID(user, project, key string) UploadID {
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q", user, project, key))
}

// Upload is a running upload.
type Upload struct {
	id      UploadID
	project string
	decoded atomic.Int64
}

// Begin returns nil if the node has no memory for another decoder. Otherwise the caller must call End.
// The last quarter of the decoders is for projects that have none, so that one project can't take all of them.
func (all *Uploads) Begin(id UploadID, project string) *Upload {
	all.mu.Lock()
	defer all.mu.Unlock()
	limit := all.limit
	if slices.ContainsFunc(all.running, func(u *Upload) bool { return u.project == project }) {
		limit -= limit / 4
	}
	//mutate:false proxy/api.TestCompressedUploadsHaveLimitedMemory
	if len(all.running) >= limit {
		return nil
	}
	u := &Upload{id: id, project: project}
	all.running = append(all.running, u)
	return u
}

// End frees the place of an upload.
func (all *Uploads) End(u *Upload) {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.running = slices.DeleteFunc(all.running, func(other *Upload) bool { return other == u })
}

// Progress is the state of an upload, for its client and for other nodes.
type Progress struct {
	Node     string `json:"node"`     // that receives the upload
	Received int64  `json:"received"` // decoded bytes
}

type progressQuestion struct {
	ID UploadID `json:"id"`
}

// ownProgress returns nil unless this node receives the upload.
func (all *Uploads) ownProgress(id UploadID) *Progress {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, u := range all.running {
		if u.id == id {
			return &Progress{Node: all.node, Received: u.decoded.Load()}
		}
	}
	return nil
}

// Answer returns the Progress of an upload to another node.
func (all *Uploads) Answer(_ context.Context, question []byte) ([]byte, error) {
	var q progressQuestion
	if err := json.Unmarshal(question, &q); err != nil {
		return nil, fmt.Errorf("an invalid question: %w", err)
	}
	return json.Marshal(all.ownProgress(q.ID))
}

// FindProgress looks for an upload on all nodes, or only on the node of an earlier Progress. It returns nil
// if no node has the upload.
func (all *Uploads) FindProgress(ctx context.Context, id UploadID, node string) *Progress {
	if p := all.ownProgress(id); p != nil || all.peers == nil {
		return p
	}
	nodes := all.peers.Others()
	if slices.Contains(nodes, node) {
		nodes = []string{node}
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers, _ := ask.All(nodes, ask.AtOnce, func(node string) (*Progress, error) {
		p, err := ask.Node[*Progress](ctx, all.peers.Ask, node, progressQuestion{id})
		if p != nil {
			cancel() // a silent node must not delay the answer
		}
		return p, err
	})
	return cmp.Or(answers...)
}

// Decode returns the data in a body, which must have size bytes unless size is -1. The last bytes of such data, and
// io.EOF, follow only after the checksum. A fault of the stream is an image.Error, and errors of body stay as they are.
// u counts the data, and may be nil. The first Read allocates the memory.
func Decode(body io.Reader, size int64, u *Upload) io.Reader {
	return &decodedBody{body: watchedBody{Reader: body}, size: size, upload: u}
}

type decodedBody struct {
	body   watchedBody
	size   int64
	upload *Upload
	data   io.Reader
	err    error
}

// watchedBody keeps an error of the connection, which a decoder may replace or take for the end.
type watchedBody struct {
	io.Reader
	err error
}

func (b *watchedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	if err != nil && err != io.EOF {
		b.err = err
	}
	return n, err
}

func (b *decodedBody) Read(p []byte) (n int, _ error) {
	if b.data == nil && b.err == nil {
		b.err = b.open()
	}
	if b.err == nil {
		n, b.err = b.data.Read(p)
	}
	switch {
	case b.body.err != nil:
		return 0, b.body.err
	case b.err != nil && b.err != io.EOF: //nolint:errorlint // an error that wraps it is no end
		return 0, image.Errorf(image.Invalid, "The body is no valid zstd stream for this upload: %v.", b.err)
	case b.upload != nil:
		b.upload.decoded.Add(int64(n))
	}
	return n, b.err
}

// open refuses a stream whose damage nobody would notice. A decoder also accepts an empty stream.
func (b *decodedBody) open() error {
	head := make([]byte, len(zstdMagic)+1)
	_, err := io.ReadFull(&b.body, head)
	//mutate:false proxy/api.TestDamagedCompressedUploadActivatesNothing
	if err != nil || !bytes.HasPrefix(head, []byte(zstdMagic)) || head[len(zstdMagic)]&hasChecksum == 0 {
		return errors.New("it does not begin with a frame that has a checksum")
	}
	b.data = httpread.NewDecoder(io.MultiReader(bytes.NewReader(head), &b.body), b.size, maxUploadWindow)
	return nil
}
