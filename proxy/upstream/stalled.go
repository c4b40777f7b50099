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
	if r.s.cfg.Peers == nil || r.tries+1 >= maxReaders {
		return call()
	}
	ctx, stop := context.WithCancel(r.ctx)
	watched := make(chan struct{})
	timer := time.AfterFunc(r.s.stallInterval, func() {
		defer close(watched)
		for !r.replaceStalledReader(ctx) {
			if pause.For(ctx, r.s.stallInterval) != nil {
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
	state, err := r.s.askNode(ctx, r.node, q)
	if err != nil || len(state) == 0 || readerState(state[0]) != cantRead {
		return false
	}
	q.Failed = r.node
	node, err := r.s.findReader(ctx, q)
	return err == nil && node != r.node
}

// checkedReadState is readState, with regard to this node's folder and its way to the upstream service.
func (s *Service) checkedReadState(ctx context.Context, q question) readerState {
	//mutate:false TestOtherNodeReplacesReaderWithSilentFolder
	if q.IsStalled && s.checkFolder() != nil {
		return cantRead
	}
	state := s.readState(q.Image, q.Key)
	if works, _ := s.Reachable(); state == cantRead || works && !q.IsStalled {
		return state
	}
	if c := s.useCompleteCopy(q.Image); c != nil {
		s.leaveCopy(c)
		return state
	}
	switch {
	case time.Since(time.Unix(0, s.lastData.Load())) < s.stallInterval:
	case !q.IsStalled:
		return hasFailed
	case !s.answersNow(ctx):
		return cantRead
	}
	return state
}

// answersNow reports whether the upstream service answers within answerTimeout. The request may take longer, and then decides
// about an outage.
func (s *Service) answersNow(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _, err := s.runShared(ctx, "check", probeTimeout, func(ctx context.Context) (struct{}, error) { return struct{}{}, s.Check(ctx) })
	return err == nil
}

// isLongAway reports whether the upstream service has been gone for a long time. Further attempts then fail at once.
// Otherwise a download would wait for a connection with each attempt of each reader. The probe ends this state.
func (s *Service) isLongAway() bool {
	_, since := s.Reachable()
	return s.isGone() && min(time.Since(since), time.Since(time.Unix(0, s.lastData.Load()))) > readTimeout/2
}

func (s *Service) noteData(bytes int) {
	if bytes > 0 {
		s.lastData.Store(time.Now().UnixNano())
	}
}
