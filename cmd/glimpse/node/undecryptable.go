package node

import (
	"context"

	"glimpse/registry/base/pause"
)

// watchUndecryptable resumes the deletions when the location that has stopped them is readable or gone.
func (s *imageService) watchUndecryptable(context.Context) error {
	s.inBackground(func(ctx context.Context) {
		for pause.For(ctx, watchInterval) == nil {
			if s.db.Deletions.RecheckUndecryptable(ctx) {
				s.reaper.EndPauses()
			}
		}
	})
	return nil
}
