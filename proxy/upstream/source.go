package upstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"slices"
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

const (
	// maxReaders is the number of nodes that are tried for one range.
	maxReaders = 4
	// electionTimeout limits the choice of a reader.
	electionTimeout = 3 * time.Second
)

// Readers finds the node that reads the file of an image, and reads from that node. It is the source of the cache.
type Readers struct {
	cfg    *settings
	tasks  *tasks
	client *Client
	images *imageTable
	copies *Copies
	folder *folder
	nodes  *nodes
}

// OpenRange implements chunk.Source. If the reader of the image fails, the stream continues from another one.
func (rs *Readers) OpenRange(ctx context.Context, o chunk.Object, off, n int64) (chunk.Stream, error) {
	if n < 0 {
		n = o.Size - off
	}
	r := &readerStream{readers: rs, object: o, pos: off, end: off + n}
	r.ctx, r.cancel = context.WithCancel(ctx)
	if err := r.open(""); err != nil {
		r.cancel()
		return nil, err
	}
	return r, nil
}

// readerStream reads from the reader of an image.
type readerStream struct {
	readers     *Readers
	ctx         context.Context
	cancel      context.CancelFunc
	object      chunk.Object
	pos, end    int64
	tries       int
	node        string             // the current reader
	leaveReader context.CancelFunc // ends the calls to it
	isReplaced  bool               // see await
	ownErr      error              // why this node itself could not read the upstream service

	mu      sync.Mutex
	current chunk.Stream
	closed  bool
}

// open chooses a reader and opens the rest of the range there. failed is a node that can't read it, or "".
func (r *readerStream) open(failed string) error {
	for {
		node, err := r.readers.findReader(r.ctx, question{Image: r.object.ImageID(), Key: r.object.Key, Failed: failed})
		if err != nil {
			return cmp.Or(r.ownErr, notReadable(err))
		}
		if node == r.readers.cfg.NodeID && r.ownErr != nil {
			return r.ownErr
		}
		st, err := r.openAt(node)
		if err == nil {
			return r.replace(st)
		}
		if !r.mayRetry(node, err) {
			return notReadable(err)
		}
		failed = node
	}
}

func (r *readerStream) openAt(node string) (st chunk.Stream, err error) {
	var ctx context.Context
	ctx, r.leaveReader = context.WithCancel(r.ctx)
	r.node, r.isReplaced = node, false
	err = r.await(func() (err error) {
		if node == r.readers.cfg.NodeID {
			st, err = r.readers.copies.OpenCopy(ctx, r.object, r.pos, r.end-r.pos)
		} else {
			st, err = r.readers.cfg.Peers.OpenCopy(ctx, node, r.object, r.pos, r.end-r.pos)
		}
		return err
	})
	return st, err
}

func (r *readerStream) replace(st chunk.Stream) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		st.Close()
		return io.ErrClosedPipe
	}
	if r.current != nil {
		r.current.Close()
	}
	r.current = st
	return nil
}

// mayRetry reports whether another node may have more success.
func (r *readerStream) mayRetry(node string, err error) bool {
	r.tries++
	isUnresolved, isUnavailable := errors.Is(err, chunk.ErrUnresolved), errors.Is(err, chunk.ErrUnavailable)
	if node == r.readers.cfg.NodeID && isUnavailable && !isUnresolved && !errors.Is(err, errNoCopy) {
		r.ownErr = err
	}
	return (r.readers.cfg.Peers != nil || errors.Is(err, errCopyHangs)) && r.ctx.Err() == nil && r.tries < maxReaders && (isUnresolved || isUnavailable)
}

// notReadable hides chunk.ErrUnresolved: all nodes that could read the file were asked.
func notReadable(err error) error {
	if errors.Is(err, chunk.ErrUnresolved) {
		return fmt.Errorf("no node can read the file from the upstream service (%s): %w", err.Error(), chunk.ErrUnavailable)
	}
	return err
}

func (r *readerStream) Next() (chunk.Piece, error) { return r.NextInto(nil) }

// NextInto implements chunk.DirectStream.
func (r *readerStream) NextInto(buf []byte) (chunk.Piece, error) {
	for {
		var p chunk.Piece
		err := r.await(func() (err error) {
			p, err = chunk.NextInto(r.current, buf)
			return err
		})
		switch {
		case err == nil:
			r.pos += p.Len
			return p, nil
		case errors.Is(err, io.EOF):
			return p, err
		case !r.mayRetry(r.node, err):
			return p, notReadable(err)
		}
		if err := r.open(r.node); err != nil {
			return p, err
		}
	}
}

// Close ends a waiting Next.
func (r *readerStream) Close() error {
	r.cancel()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	r.closed = true
	return r.current.Close()
}

// readerIDs has the nodes that read an image, by question.Key.
type readerIDs map[chunk.Key]string

// maxReaderKeys limits the keys of an image. Each file has up to five, and an image gets another file only rarely.
const maxReaderKeys = 16

func (r *readerIDs) set(key chunk.Key, node string) {
	if *r == nil || len(*r) == maxReaderKeys {
		*r = readerIDs{}
	}
	(*r)[key] = node
}

// findReader returns the node that reads the file that q names.
func (rs *Readers) findReader(ctx context.Context, q question) (string, error) {
	if rs.cfg.Peers == nil {
		return rs.cfg.NodeID, nil
	}
	var node string
	rs.images.ifKnown(q.Image, func(m *imageState) { node = m.readers[q.Key] })
	if node != "" && node != q.Failed {
		return node, nil
	}
	q.Kind = askReader
	err := fmt.Errorf("the cluster has no node that reads images: %w", chunk.ErrUnavailable)
	var unanswered error // lets the reader of a range ask another owner, whose links may work
	coordinators := rs.cfg.Peers.Coordinators(q.Image)
	for i, coordinator := range slices.Concat(coordinators, []string{rs.cfg.NodeID}) {
		if i == len(coordinators) && (unanswered == nil || slices.Contains(coordinators, coordinator)) {
			break // this node only replaces coordinators that it can't reach
		}
		var answer []byte
		answer, err = rs.nodes.ask(ctx, coordinator, q)
		if node = string(answer); err == nil {
			rs.images.update(q.Image, func(m *imageState) { m.readers.set(q.Key, node) })
			return node, nil
		}
		if errors.Is(err, chunk.ErrUnavailable) {
			unanswered = err
		}
		// After chunk.ErrNotFound, the next coordinator may know a reader: this one may have another version or a
		// database.
		if ctx.Err() != nil {
			break
		}
	}
	return "", errors.Join(err, unanswered)
}

// chooseReader is called on the coordinator of an image. It returns the node that reads the file, and
// chooses one if there is none, or if that node has failed. So each file is read once for the whole
// cluster. The error is chunk.ErrNotFound if no node has valid credentials for the image.
func (rs *Readers) chooseReader(ctx context.Context, q question) (string, error) {
	name := fmt.Sprintf("reader %s %s %s %t", q.Image, q.Key, q.Failed, q.IsStalled)
	node, _, err := rs.tasks.runShared(ctx, name, electionTimeout, func(ctx context.Context) (string, error) {
		return rs.electReader(ctx, q)
	})
	return node, err
}

func (rs *Readers) electReader(ctx context.Context, q question) (string, error) {
	others := rs.cfg.Peers.Others()
	var node string
	rs.images.ifKnown(q.Image, func(m *imageState) { node = m.elected[q.Key] })
	if node != "" && node != q.Failed && (node == rs.cfg.NodeID || slices.Contains(others, node)) {
		return node, nil
	}
	nodes := append(others, rs.cfg.NodeID)
	slices.Sort(nodes)
	states, errs := make([]readerState, len(nodes)), make([]error, len(nodes))
	var asked sync.WaitGroup
	for i, node := range nodes {
		asked.Go(func() {
			answer, err := rs.nodes.ask(ctx, node, question{Kind: askReadState, Image: q.Image, Key: q.Key, IsStalled: q.IsStalled})
			if errs[i] = err; err == nil && len(answer) > 0 {
				states[i] = readerState(answer[0])
			}
			if node == q.Failed && !q.IsStalled {
				states[i] = min(states[i], hasFailed)
			}
		})
	}
	asked.Wait()
	// Different images get different readers.
	h := fnv.New32a()
	_, _ = io.WriteString(h, q.Image) // never fails
	first, best := int(h.Sum32())%len(nodes), -1
	for k := range nodes {
		if i := (first + k) % len(nodes); states[i] != cantRead && (best < 0 || states[i] > states[best]) {
			best = i
		}
	}
	if best < 0 {
		// A node that has not answered may have one.
		return "", errors.Join(fmt.Errorf("no node has a valid token for the image: %w", chunk.ErrNotFound), cmp.Or(errs...))
	}
	rs.images.update(q.Image, func(m *imageState) { m.elected.set(q.Key, nodes[best]) })
	return nodes[best], nil
}
