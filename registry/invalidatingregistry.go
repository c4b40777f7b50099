package registry

import (
	"context"
	"sync"

	"glimpse/registry/image"
)

// WithInvalidation returns a registry whose writes invalidate the record on all nodes before they return, also after
// an error. Its reads are not cached.
func (l *RecordCache) WithInvalidation(r Registry) Registry {
	return &invalidatingRegistry{Registry: r, cache: l}
}

type invalidatingRegistry struct {
	Registry
	cache *RecordCache
}

func (w *invalidatingRegistry) Create(ctx context.Context, m image.Image) (image.Image, error) {
	defer w.cache.Invalidate(m.ID)
	return w.Registry.Create(ctx, m)
}

func (w *invalidatingRegistry) Update(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
	return w.cache.updateAndInvalidate(ctx, id, fn, w.Registry.Update)
}

func (w *invalidatingRegistry) UpdateWithinQuota(ctx context.Context, id string, quota int64, fn func(*image.Image) error) (image.Image, error) {
	return w.cache.updateAndInvalidate(ctx, id, fn, func(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
		return w.Registry.UpdateWithinQuota(ctx, id, quota, fn)
	})
}

func (w *invalidatingRegistry) UpdateTag(ctx context.Context, id, tag string, limit int, fn func(*image.Image) error) (image.Image, error) {
	return w.cache.updateAndInvalidate(ctx, id, fn, func(ctx context.Context, id string, fn func(*image.Image) error) (image.Image, error) {
		return w.Registry.UpdateTag(ctx, id, tag, limit, fn)
	})
}

func (w *invalidatingRegistry) SaveHashes(ctx context.Context, results []HashedData) ([]error, error) {
	refused, err := w.Registry.SaveHashes(ctx, results)
	var wg sync.WaitGroup
	for i, h := range results {
		//mutate:false TestAcknowledgedWriteIsVisibleOnEveryNode
		if h.ChangesRecord && (err != nil || refused[i] == nil) {
			wg.Go(func() { w.cache.invalidateEverywhere(ctx, h.ImageID, err) })
		}
	}
	wg.Wait()
	return refused, err
}

func (w *invalidatingRegistry) AddMember(ctx context.Context, imageID, project string, limit int) (image.Member, error) {
	m, err := w.Registry.AddMember(ctx, imageID, project, limit)
	w.cache.invalidateEverywhere(ctx, imageID, err)
	return m, err
}

func (w *invalidatingRegistry) SetMemberStatus(ctx context.Context, imageID, project string, s image.MemberStatus) (image.Member, error) {
	m, err := w.Registry.SetMemberStatus(ctx, imageID, project, s)
	w.cache.invalidateEverywhere(ctx, imageID, err)
	return m, err
}

func (w *invalidatingRegistry) RemoveMember(ctx context.Context, imageID, project string) error {
	err := w.Registry.RemoveMember(ctx, imageID, project)
	w.cache.invalidateEverywhere(ctx, imageID, err)
	return err
}

func (w *invalidatingRegistry) BeginUpload(ctx context.Context, imageID, store, node string) (Upload, error) {
	defer w.cache.Invalidate(imageID)
	return w.Registry.BeginUpload(ctx, imageID, store, node)
}

// CompleteUpload, AbortUpload and ReapUpload know the token, but not the image. It is queued or saving, so no cache
// has it, and only pending reads are discarded. Other nodes repeat theirs, see mustReadAgain. After CompleteUpload,
// the owners of the data are informed.

func (w *invalidatingRegistry) CompleteUpload(ctx context.Context, token string, a Activation) (image.Image, error) {
	m, err := w.Registry.CompleteUpload(ctx, token, a)
	w.cache.discardPendingReads()
	if err == nil {
		w.cache.announceUpload(ctx, m)
	}
	return m, err
}

func (w *invalidatingRegistry) CompleteCopy(ctx context.Context, token, holder string, fn func(*image.Image) error) (image.Image, error) {
	var id string
	m, err := w.Registry.CompleteCopy(ctx, token, holder, func(m *image.Image) error {
		id = m.ID
		return fn(m)
	})
	if id != "" {
		w.cache.invalidateEverywhere(ctx, id, err)
	}
	return m, err
}

func (w *invalidatingRegistry) ReplaceLocation(ctx context.Context, up Upload, old image.Location, a Activation) (image.Image, error) {
	m, err := w.Registry.ReplaceLocation(ctx, up, old, a)
	w.cache.invalidateEverywhere(ctx, up.ImageID, err)
	return m, err
}

func (w *invalidatingRegistry) DropLostLocation(ctx context.Context, imageID string, lost, good image.Location) error {
	err := w.Registry.DropLostLocation(ctx, imageID, lost, good)
	w.cache.invalidateEverywhere(ctx, imageID, err)
	return err
}

func (w *invalidatingRegistry) ReplaceData(ctx context.Context, copies []ConvertedCopy) (image.Image, error) {
	m, err := w.Registry.ReplaceData(ctx, copies)
	w.cache.invalidateEverywhere(ctx, copies[0].ImageID, err)
	return m, err
}

func (w *invalidatingRegistry) AbortUpload(ctx context.Context, token string, clean bool) error {
	defer w.cache.discardPendingReads()
	return w.Registry.AbortUpload(ctx, token, clean)
}

func (w *invalidatingRegistry) ReapUpload(ctx context.Context, token string) (Disposal, error) {
	defer w.cache.discardPendingReads()
	return w.Registry.ReapUpload(ctx, token)
}

// Records of images that are queued, uploading or importing are never cached. So only writes to active images, or
// that activate one, inform the other nodes.

func (w *invalidatingRegistry) BeginStaging(ctx context.Context, imageID, store, node string) (Upload, error) {
	defer w.cache.Invalidate(imageID)
	return w.Registry.BeginStaging(ctx, imageID, store, node)
}

func (w *invalidatingRegistry) CompleteStaging(ctx context.Context, token string, a Activation, checks []byte, fn func(*image.Image) error) (image.Image, error) {
	defer w.cache.discardPendingReads()
	return w.Registry.CompleteStaging(ctx, token, a, checks, fn)
}

func (w *invalidatingRegistry) DiscardStaged(ctx context.Context, n int) (int, error) {
	defer w.cache.discardPendingReads()
	return w.Registry.DiscardStaged(ctx, n)
}

func (w *invalidatingRegistry) CompleteImport(ctx context.Context, token string, a Activation, fn func(*image.Image) error) (image.Image, error) {
	m, err := w.Registry.CompleteImport(ctx, token, a, fn)
	w.cache.discardPendingReads()
	if err == nil && isCacheable(m.Status) {
		w.cache.invalidateRemote(ctx, m.ID, true)
	}
	return m, err
}

func (w *invalidatingRegistry) StartTask(ctx context.Context, r TaskRun, hold bool, fn func(*image.Image, StagedUpload) error) (TaskRun, image.Image, error) {
	r, m, err := w.Registry.StartTask(ctx, r, hold, fn)
	if err == nil && r.Staged != "" && m.Status == image.Active {
		w.cache.Invalidate(r.ImageID)
		w.cache.invalidateRemote(ctx, m.ID, true)
		return r, m, nil
	}
	w.invalidateTaskImage(ctx, r.ImageID, m, err)
	return r, m, err
}

func (w *invalidatingRegistry) EndTask(ctx context.Context, r TaskRun, fn func(*Imports) error) (image.Image, error) {
	m, err := w.Registry.EndTask(ctx, r, fn)
	w.invalidateTaskImage(ctx, r.ImageID, m, err)
	return m, err
}

func (w *invalidatingRegistry) UpdateImports(ctx context.Context, imageID string, fn func(*Imports) error) (image.Image, bool, error) {
	m, changed, err := w.Registry.UpdateImports(ctx, imageID, fn)
	//mutate:false TestChangeOfCopiesReachesOtherNodes
	if changed {
		w.invalidateTaskImage(ctx, imageID, m, err)
	}
	return m, changed, err
}

func (w *invalidatingRegistry) invalidateTaskImage(ctx context.Context, id string, m image.Image, err error) {
	if err == nil && !isCacheable(m.Status) {
		w.cache.Invalidate(id)
		return
	}
	w.cache.invalidateEverywhere(ctx, id, err)
}
