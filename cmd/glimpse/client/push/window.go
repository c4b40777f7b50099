package push

import (
	"context"
	"time"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/pause"
)

const (
	// A window holds the work of the node for leadTime, within these limits.
	minLead, maxLead = 32 << 20, 256 << 20
	leadTime         = 2 * time.Second
	// minPoll and maxPoll limit the pause between two questions.
	minPoll, maxPoll = 10 * time.Millisecond, 500 * time.Millisecond
	// progressTimeout limits one question.
	progressTimeout = 10 * time.Second
	// answerPatience is the time for questions without an answer. Some of them may reach a Glance, and the first ones
	// may overtake the upload.
	answerPatience = 2 * time.Second
)

// window keeps an upload close to its node. 200 GiB of zeros shrink to 6 MiB, which the sockets take at once. The
// connection would then be silent for minutes while the node works, and a load balancer would close it.
type window struct {
	ask   func(context.Context, imageapi.UploadProgress) (imageapi.UploadProgress, error)
	moved func() // learns that the node has advanced
	began time.Time

	last        imageapi.UploadProgress
	isConfirmed bool      // a node has the upload
	limit       int64     // of the bytes that may be sent without another question
	silentUntil time.Time // no question before this time; zero while the questions get answers
}

// admits waits until the node is near the position sent. It returns false if no node tells the progress. The data must
// then fill the sockets, as it does without compression.
func (w *window) admits(ctx context.Context, sent int64) bool {
	if sent <= max(w.limit, minLead) {
		return true
	}
	for hasWaited := false; w.update(ctx); hasWaited = true {
		missing := sent + w.size()/2 - w.limit // with less room, the next question would follow at once
		if missing <= 0 || hasWaited && sent <= w.limit {
			return true
		}
		seconds := float64(missing) / max(w.rate(), minLead)
		if pause.For(ctx, min(max(time.Duration(seconds*float64(time.Second)), minPoll), maxPoll)) != nil {
			break
		}
	}
	return false
}

// rate returns the bytes that the node has received in a second.
func (w *window) rate() float64 {
	return float64(w.last.Received) / max(time.Since(w.began), time.Millisecond).Seconds()
}

func (w *window) size() int64 {
	return int64(min(max(w.rate()*leadTime.Seconds(), minLead), maxLead))
}

// update asks for the progress, and reports whether a node has answered.
func (w *window) update(ctx context.Context) bool {
	began := time.Now()
	if began.Before(w.silentUntil) {
		return false
	}
	backoff := pause.Backoff{First: minPoll, Max: maxPoll / 4}
	for {
		asked := time.Now()
		asking, cancel := context.WithTimeout(ctx, progressTimeout)
		p, err := w.ask(asking, w.last)
		cancel()
		if err == nil {
			w.advance(p)
			return true
		}
		if !w.silentUntil.IsZero() || time.Since(began) >= answerPatience || backoff.Wait(ctx) != nil {
			w.silentUntil = time.Now().Add(max(time.Second, 10*time.Since(asked))) // questions cost a tenth of the time
			return false
		}
	}
}

func (w *window) advance(p imageapi.UploadProgress) {
	gain := p.Received - w.last.Received
	if gain > 0 {
		w.moved()
	}
	w.last, w.isConfirmed, w.silentUntil = p, true, time.Time{}
	// A window shrinks gradually, so that data keeps flowing to a node that has become slower.
	w.limit = max(p.Received+w.size(), w.limit+gain/2)
}
