package hashing

import (
	"context"
	"encoding/json"
	"time"

	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
)

const (
	maxRejections = 10_000 // images whose wrong data a node remembers
	// tellTimeout limits the wait for silent nodes, while the downloads of the wrong data are not cut yet.
	tellTimeout = 2 * time.Second
)

// rejection is the message to other nodes about wrong data.
type rejection struct {
	Key      chunk.Key `json:"key"`
	Ref      string    `json:"ref"`
	IsMarked bool      `json:"marked,omitempty"`
}

// Reject drops wrong data on all nodes, and makes them refuse to continue the downloads of its image; see Rejected.
func (s *Service) Reject(ctx context.Context, o chunk.Object) {
	s.tellAll(ctx, rejection{Key: o.Key, Ref: o.Ref})
}

// ReportMark follows Reject when the registry has the mark of wrong data. All nodes then stop reading the location.
func (s *Service) ReportMark(ctx context.Context, o chunk.Object) {
	s.tellAll(ctx, rejection{Key: o.Key, Ref: o.Ref, IsMarked: true})
}

// Rejected returns the last time at which a node has found wrong data of an image, or the zero time.
func (s *Service) Rejected(imageID string) time.Time {
	t, _ := s.rejected.Peek(imageID)
	return t
}

// tellAll tells this node last, because that cuts downloads, whose clients then turn to other nodes.
func (s *Service) tellAll(ctx context.Context, r rejection) {
	s.rejected.Add(origin.ImageID(chunk.Object{Ref: r.Ref}), time.Now())
	if s.cfg.TellNodes != nil {
		ctx, cancel := context.WithTimeout(ctx, tellTimeout)
		defer cancel()
		message, _ := json.Marshal(r) // never fails
		s.cfg.TellNodes(ctx, message)
	}
	s.apply(r, true)
}

// Answer takes a message of Config.TellNodes.
func (s *Service) Answer(_ context.Context, message []byte) ([]byte, error) {
	var r rejection
	if err := json.Unmarshal(message, &r); err != nil {
		return nil, err
	}
	s.apply(r, false)
	return nil, nil
}

func (s *Service) apply(r rejection, isOwn bool) {
	o := chunk.Object{Key: r.Key, Ref: r.Ref}
	s.rejected.Add(origin.ImageID(o), time.Now())
	s.cached.refuse(o.Key)
	s.cfg.Cache.Drop(o.Key)
	s.cfg.Resolver.Forget(origin.LocationID(o))
	if r.IsMarked && s.cfg.OnMark != nil {
		s.cfg.OnMark(o, isOwn)
	}
}

// refuse ends the job of an object, because its readers may have sent dropped chunks. A failed job ends by itself.
func (c *cachedImages) refuse(key chunk.Key) {
	c.mu.Lock()
	j := c.mu.jobs[key]
	c.mu.Unlock()
	if j == nil {
		return
	}
	c.update(j, func() {
		if j.isJudged && !j.passed {
			return
		}
		j.refusal = origin.ErrWrongHash
		c.removeLocked(j)
		if j.running && !j.isJudged {
			j.stop()
		}
	})
}
