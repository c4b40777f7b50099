package node

import (
	"context"

	"glimpse/cmd/glimpse/diagnosis"
	"glimpse/registry/pause"
)

// watchUndecryptable reports the location that has stopped a deletion, until the location is readable or gone.
func (s *imageService) watchUndecryptable(context.Context) error {
	s.tracker.Register(func() []diagnosis.Problem {
		id := s.db.UndecryptableImage()
		if id == "" {
			return nil
		}
		return []diagnosis.Problem{{
			Kind: diagnosis.DeletionPaused, Subject: id,
			Cause:  "no stored data is deleted, because the node can't decrypt a location of the image " + id,
			Remedy: "set api.metadata_encryption_key to the key of this location, or delete this image",
		}}
	})
	s.inBackground(func(ctx context.Context) {
		for pause.For(ctx, watchInterval) == nil {
			if s.db.RecheckUndecryptable(ctx) {
				s.reaper.EndPauses()
			}
		}
	})
	return nil
}
