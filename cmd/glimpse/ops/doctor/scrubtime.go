package doctor

import (
	"context"
	"fmt"

	"glimpse/cmd/glimpse/config"
	"glimpse/registry/sqlstore"
)

// describeScrubbing returns notes that tell which restorable images the scrubber deletes next.
func describeScrubbing(ctx context.Context, c config.Config, db *sqlstore.DB) (notes []string) {
	if !c.API.DelayedDelete {
		return nil
	}
	isUnknown := c.API.ScrubTime == config.MaxScrubTime
	if isUnknown {
		notes = append(notes, "api.scrub_time has its maximum, which adopt writes if it finds no time. "+
			"Deleted images fill the stores for 366 days: set the real time of your cloud")
	}
	ctx, cancel := context.WithTimeout(ctx, searchTime/4)
	defer cancel()
	all, due, err := db.Deletions.CountPendingDeletes(ctx, c.API.ScrubTime)
	count := fmt.Sprintf("%d of %d restorable images are already due after api.scrub_time", due, all)
	switch {
	case err != nil:
		notes = append(notes, fmt.Sprintf("the images that are due after api.scrub_time were not counted (%v)", err))
	case due > 0:
		notes = append(notes, count+": a running node deletes their data within minutes, once the database is claimed")
	case isUnknown:
		notes = append(notes, count)
	}
	return notes
}

// noteScrubbing leaves the count to the nodes near the database.
func noteScrubbing(ctx context.Context, c config.Config, db *sqlstore.DB, r *Report) {
	if c.Node.Role == "client" || c.Cluster.Edge {
		return
	}
	for _, note := range describeScrubbing(ctx, c, db) {
		r.Note(note)
	}
}
