package upstream

import (
	"context"
	"crypto/sha1" //nolint:gosec // as in Nova
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry"
	"glimpse/registry/base/ask"
)

// Peers are the other nodes of the cluster.
type Peers interface {
	// Coordinators returns the nodes that choose the reader of an image, the best first. This node can be one.
	Coordinators(imageID string) []string
	// Others returns the ids of all other nodes.
	Others() []string
	// Ask calls Service.Answer on another node.
	Ask(ctx context.Context, node string, question []byte) (answer []byte, err error)
	// OpenCopy reads a range from the copy of another node.
	OpenCopy(ctx context.Context, node string, o chunk.Object, off, n int64) (chunk.Stream, error)
	// Forget makes all other nodes drop the data of an image.
	Forget(ctx context.Context, imageID string)
}

// question is what one node asks another about an image.
type question struct {
	Kind   string          `json:"kind"`
	Image  string          `json:"image,omitempty"`
	Key    chunk.Key       `json:"key,omitempty"`    // of the wanted file: nodes can know different records of the image; "": any
	Failed string          `json:"failed,omitempty"` // a node that can't read the image
	SHA1   [sha1.Size]byte `json:"sha1,omitzero"`    // of the image's id
	Host   string          `json:"host,omitempty"`
	IsHeld bool            `json:"is_held,omitempty"`
	Order  []byte          `json:"order,omitempty"`
	Upload *forwarded      `json:"upload,omitempty"`
	Age    time.Duration   `json:"age,omitempty"`

	IsStalled bool    `json:"is_stalled,omitempty"` // a range waits for its reader; see stalled.go
	Converted *record `json:"converted,omitempty"`  // of an image after its conversion
}

// The kinds of questions. The answer to the others is empty.
const (
	askReader        = "reader"          // the id of the node that reads the image
	askReadState     = "read state"      // a readerState; a second byte says that the node has compared the key
	askProgress      = "progress"        // see Copies.progress
	askDownload      = "download"        // an error unless a download has begun within Age; see hanging.go
	askImageBySHA1   = "image by sha1"   // the id of the image
	askHeldRecord    = "held record"     // the record of a held image as JSON
	askFormerFile    = "former file"     // the record of a complete copy of the file from which an image was converted, as JSON
	askReadOrder     = "read order"      // the blocks that guests read first
	askHasCopy       = "has copy"        // an error unless the node has a complete copy
	askCopy          = "copy"            // makes the node read the image
	askHold          = "hold"            // creates or renews the hold of a host
	askEndOfHold     = "end of hold"     // ends the hold of a host
	askSaveReadOrder = "save read order" // stores the blocks that guests read first
	askUpload        = "upload"          // remembers an upload; an error unless it may continue an earlier one
)

// isForeign is the answer to askEndOfHold if only other users hold the image for the host.
const isForeign = "foreign"

// Answer answers a question of another node. The error is chunk.ErrNotFound if this node knows nothing about the image.
func (s *Service) Answer(ctx context.Context, q []byte) ([]byte, error) {
	var asked question
	if err := json.Unmarshal(q, &asked); err != nil {
		return nil, fmt.Errorf("an invalid question: %w", err)
	}
	return s.answer(ctx, asked)
}

func (s *Service) answer(ctx context.Context, q question) ([]byte, error) {
	switch q.Kind {
	case askReader:
		node, err := s.Readers.chooseReader(ctx, q)
		return []byte(node), err
	case askReadState:
		state := s.Readers.checkedReadState(ctx, q)
		if s.Readers.folder.isSick() {
			state = min(state, hasFailed)
		}
		answer := []byte{byte(state)}
		if q.Key != "" {
			answer = append(answer, 1) // tells a node of the last release that this node has compared the key
		}
		return answer, nil
	case askProgress:
		return s.Copies.progress(q.Image, q.Key), nil
	case askDownload:
		return nil, s.images.findDownload(q.Image, q.Age)
	case askImageBySHA1:
		return s.Copies.findImage(q.SHA1)
	case askCopy:
		return nil, s.Copies.startCopy(q.Image)
	case askUpload:
		return nil, s.Forwarder.noteUpload(q.Image, q.Upload)
	}
	return s.Copies.answerFromCopy(ctx, q)
}

// answerFromCopy answers the questions that need a complete copy.
func (cs *Copies) answerFromCopy(ctx context.Context, q question) ([]byte, error) {
	c := cs.useCompleteCopy(q.Image)
	if c == nil {
		return nil, chunk.ErrNotFound
	}
	defer cs.leaveCopy(c)
	switch q.Kind {
	case askHasCopy:
		return nil, nil
	case askHeldRecord:
		return c.heldRecord()
	case askFormerFile:
		return c.formerRecord(q.Converted)
	case askReadOrder:
		return cs.folder.calls.Get(ctx, c.readOrder, nil)
	case askHold:
		return nil, cs.folder.calls.DoLong(cs.tasks.ctx, func() error { return cs.hold(c, q.Host, q.IsHeld) }, nil)
	case askEndOfHold:
		err := cs.folder.calls.DoLong(cs.tasks.ctx, func() error { return c.endHold(q.Host) }, nil)
		if errors.Is(err, registry.ErrForeignHold) {
			return []byte(isForeign), nil // errors lose their type on the way to another node
		}
		return nil, err
	case askSaveReadOrder:
		return nil, cs.folder.calls.DoLong(cs.tasks.ctx, func() error { return c.saveReadOrder(q.Order) }, nil)
	}
	return nil, fmt.Errorf("an unknown question %q: %w", q.Kind, chunk.ErrNotFound)
}

// nodes sends questions to the nodes of the cluster.
type nodes struct {
	cfg        *settings
	answerHere func(context.Context, question) ([]byte, error) // as Peers.Ask does for another node
}

// ask asks a node, which can be this one.
func (n *nodes) ask(ctx context.Context, node string, q question) ([]byte, error) {
	if node == n.cfg.NodeID {
		return n.answerHere(ctx, q)
	}
	b, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	return n.cfg.Peers.Ask(ctx, node, b)
}

// askAll asks all nodes and returns the first answer. Only the end of a hold waits for all nodes. If there is no
// answer, the error is chunk.ErrNotFound, or another one if a node could not answer before the timeout.
func (n *nodes) askAll(ctx context.Context, timeout time.Duration, q question) (answer []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	nodes := []string{n.cfg.NodeID}
	if n.cfg.Peers != nil {
		nodes = append(nodes, n.cfg.Peers.Others()...)
	}
	got, errs := ask.All(nodes, ask.AtOnce, func(node string) ([]byte, error) {
		answer, err := n.ask(ctx, node, q)
		if err == nil && q.Kind != askEndOfHold {
			cancel()
		}
		return answer, err
	})
	err = chunk.ErrNotFound
	for i, failed := range errs {
		if failed == nil {
			return got[i], nil
		}
		if !errors.Is(failed, chunk.ErrNotFound) {
			err = failed
		}
	}
	return nil, err
}
