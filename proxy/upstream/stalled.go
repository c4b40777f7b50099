package upstream

import (
	"context"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/registry/base/pause"
)

// A range can wait for long while its reader reads the file from the start, or while the upstream service pauses. Neither is a
// reason to read the file twice. So another node takes over only if the upstream service answers that node, and not the reader, or
// if the reader's folder is silent.
const (
	stallInterval = 3 * time.Second // between two questions to the reader
	answerTimeout = 2 * time.Second // of the upstream service; shorter than electionTimeout
)

// await runs a call to the reader r.node. If it ends the call because another node has taken over, the error is
// chunk.ErrUnresolved.
func (r *readerStream) await(call func() error) error {
	if r.readers.cfg.Peers == nil || r.tries+1 >= maxReaders {
		return call()
	}
	ctx, stop := context.WithCancel(r.ctx)
	watched := make(chan struct{})
	timer := time.AfterFunc(r.readers.cfg.stallInterval, func() {
		defer close(watched)
		for !r.replaceStalledReader(ctx) {
			if pause.For(ctx, r.readers.cfg.stallInterval) != nil {
				return
			}
		}
		r.isReplaced = true
		r.leaveReader()
	})
	err := call()
	if stop(); !timer.Stop() {
		<-watched
	}
	if err != nil && r.isReplaced {
		return chunk.ErrUnresolved
	}
	return err
}

// replaceStalledReader reports whether the image has another reader now.
func (r *readerStream) replaceStalledReader(ctx context.Context) bool {
	q := question{Kind: askReadState, Image: r.object.ImageID(), Key: r.object.Key, IsStalled: true}
	state, err := r.readers.nodes.ask(ctx, r.node, q)
	if err != nil || len(state) == 0 || readerState(state[0]) != cantRead {
		return false
	}
	q.Failed = r.node
	node, err := r.readers.findReader(ctx, q)
	return err == nil && node != r.node
}

// checkedReadState is readState, with regard to this node's folder and its way to the upstream service.
func (rs *Readers) checkedReadState(ctx context.Context, q question) readerState {
	if q.IsStalled && rs.folder.check() != nil {
		return cantRead
	}
	state := rs.copies.readState(q.Image, q.Key)
	if works, _ := rs.client.Reachable(); state == cantRead || works && !q.IsStalled {
		return state
	}
	if c := rs.copies.useCompleteCopy(q.Image); c != nil {
		rs.copies.leaveCopy(c)
		return state
	}
	switch {
	case rs.client.sinceData() < rs.cfg.stallInterval:
	case !q.IsStalled:
		return hasFailed
	case !rs.client.answersNow(ctx):
		return cantRead
	}
	return state
}
