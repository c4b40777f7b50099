package origin

import (
	"sync"
	"time"

	"glimpse/cachestore/chunk"
)

// MinTransferWidth is the number of parallel requests that limits must allow to transfers. In a store that answers
// late, fewer requests for one chunk each would be slower than one long request.
const MinTransferWidth = 8

// transferWidth limits the parallel requests of all transfers out of one store.
type transferWidth struct {
	most int           // leaves half of max_streams to downloads
	gap  time.Duration // between two requests, so that they form no queue at rate_limit

	mu    sync.Mutex
	width chunk.Width
	began time.Time // of the last request
}

// transferWidthOf returns nil if a location gets one request at a time. The kernel reads ahead in folders. Web servers
// and the servers in users' locations belong to others. Other nodes have few slots for the reads of far stores.
func (rd *Reader) transferWidthOf(r Resolved) *transferWidth {
	st := r.Store
	if st.Traits.Folder || st.isForeign(r.Locator) || !rd.isNear(st) ||
		rd.buffers.LendQuota() < MinTransferWidth {
		return nil
	}
	// Nothing would show that two ranges belong to different data.
	//mutate:false TestSomeTransfersKeepOneRequest
	if r.Object.Validator == "" && !r.Hashed && !r.isProven {
		return nil
	}
	w := &transferWidth{most: chunk.MaxWidth}
	if st.Limits.Streams > 0 {
		w.most = int(st.Limits.Streams / 2)
	}
	if w.most < MinTransferWidth {
		return nil
	}
	if st.Limits.Rate > 0 {
		w.gap = time.Duration(rd.geometry.ChunkSize * int64(time.Second) / st.Limits.Rate)
	}
	known, _ := rd.transferWidths.LoadOrStore(st.ID, w)
	return known.(*transferWidth)
}

// begin counts a request if it may run now. queued is the number of chunks that the transfer has yet to write.
func (w *transferWidth) begin(queued int) (r chunk.Request, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	limit := min(w.width.Limit(), w.most)
	if w.width.Running() >= limit || queued >= 2*limit || time.Since(w.began) < w.gap {
		return r, false
	}
	w.began = time.Now()
	return w.width.Begin(), true
}

// nextTurn tells when the gap after the last request has passed. It is nil without rate_limit.
func (w *transferWidth) nextTurn() <-chan time.Time {
	if w.gap == 0 {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.After(w.gap - time.Since(w.began)%w.gap)
}

func (w *transferWidth) end(r chunk.Request, took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.width.End(r, took)
}

func (w *transferWidth) slowDown() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.width.SlowDown()
}
