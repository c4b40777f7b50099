package main

import (
	"context"
	"time"
)

// lateHashes is a node that computes the hashes of an image after the upload. The next measurement
// must wait for them, because they need a processor.
type lateHashes struct {
	*glimpse
	unhashed string // id of the last uploaded image, or ""
}

// variant measures uploads to a node, which may be s.
func (s *lateHashes) variant(l *workload, name, goal string, to *glimpse, image string) variant {
	var id string
	return variant{name: name, goal: goal, server: to, before: func() (err error) {
		l.check(s.wait(l.ctx))
		id, err = to.newImage(l.ctx)
		return err
	}, do: func() error {
		if to == s.glimpse {
			return s.upload(l.ctx, id, image)
		}
		return uploadBody(l.ctx, to.file(id), image)
	}}
}

func (s *lateHashes) upload(ctx context.Context, id, image string) error {
	s.unhashed = id
	return uploadBody(ctx, s.file(id), image)
}

// wait returns when the last uploaded image has its hashes.
func (s *lateHashes) wait(ctx context.Context) error {
	if s.unhashed == "" {
		return nil
	}
	return poll(ctx, 20*time.Millisecond, func() (bool, error) {
		r, err := s.show(ctx, s.unhashed)
		if r.Hash != "" {
			s.unhashed = ""
		}
		return s.unhashed == "", err
	})
}
