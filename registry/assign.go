package registry

import (
	"context"
)

// Assigner is a Deleter that finds objects whose uploads name a former id of their store, or UnknownNode.
type Assigner interface {
	// Assign corrects the store and the node of the uploads that this access can then delete. It returns their number.
	Assign(ctx context.Context, waiting []Upload, access StoreAccess) (int, error)
}

// assignWaiting lets the Deleter look at the uploads that wait, also for other stores and nodes. The first run reads
// all of them, because stores change only with a restart. Later runs read further pages while these have work.
func (r *Reaper) assignWaiting(ctx context.Context, access StoreAccess) error {
	assigner, ok := r.Deleter.(Assigner)
	if !ok || len(access.Stores) == 0 {
		return nil
	}
	after, hasRun := r.assignedUpTo.Load().(string)
	defer func() { r.assignedUpTo.Store(after) }()
	for {
		page, err := r.Uploads.WaitingUploads(ctx, after, reapBatch)
		if err != nil {
			return err
		}
		if after = ""; len(page) == reapBatch {
			after = page[reapBatch-1].Token
		}
		if n, err := assigner.Assign(ctx, page, access); err != nil || after == "" || hasRun && n == 0 {
			return err
		}
	}
}
