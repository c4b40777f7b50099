package storage

import (
	"context"
	"time"

	"glimpse/backends"
	"glimpse/backends/file"
	"glimpse/registry/base/pause"
)

// lateDeletionInterval is far below the day for which the database blocks a name.
const lateDeletionInterval = 10 * time.Minute

// guardLateDeletions keeps a name blocked while an unlink of this node hangs in a silent folder. Otherwise, another node could
// delete the file and use the name again, and the unlink would remove the new file. The block outlasts this process by a day.
func (s *Stores) guardLateDeletions(id string, store backends.Store) {
	folders, ok := backends.As[*file.Store](store)
	if !ok {
		return
	}
	s.Background(func(ctx context.Context) {
		for pause.For(ctx, lateDeletionInterval) == nil {
			if err := s.extendNameRests(ctx, folders.LateDeletions()); err != nil && ctx.Err() == nil {
				s.Log.Warn("the name of a file whose deletion hangs could not be blocked: the node tries again", "store", id, "error", err)
			}
		}
	})
}

func (s *Stores) extendNameRests(ctx context.Context, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, lateDeletionInterval)
	defer cancel()
	for _, name := range names {
		imageID, token, ok := backends.ParseImageKey(name)
		//mutate:true TestLateDeletionsBlockOnlyNamesOfGlance
		//mutate:replace TestLateDeletionsBlockOnlyNamesOfGlance || => &&
		if !ok || token != "" { // only Glance's names are used again
			continue
		}
		//mutate:false TestLateDeletionsBlockOnlyNamesOfGlance
		if err := s.DB.Uploads.ExtendNameRest(ctx, imageID); err != nil {
			return err
		}
	}
	return nil
}
