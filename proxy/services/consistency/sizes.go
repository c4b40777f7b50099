package consistency

import (
	"cmp"
	"context"
	"slices"

	"glimpse/proxy/images/origin"
	"glimpse/registry"

	"golang.org/x/sync/errgroup"
)

// wrongSize is a file that had another size than its image.
type wrongSize struct {
	registry.ImageLocation
	store *origin.Store
}

// compareSizes notes the listed files with a wrong size. A full disk or an interrupted copy leaves a part of a file. Other stores
// show only complete objects, and a request for each of them would be slow.
func (r *run) compareSizes(ctx context.Context, g *errgroup.Group, page []registry.ImageLocation) error {
	var files []wrongSize
	var ids []string
	for _, l := range page {
		st := r.Stores.Of(l.Location)
		if r.present.has(l.ID) && origin.IsReadable(l.Location) && st != nil && st.Traits.Folder && !r.isFar(st) {
			files, ids = append(files, wrongSize{l, st}), append(ids, l.ImageID)
		}
	}
	if len(files) == 0 {
		return nil
	}
	sizes, err := r.Registry.ImageSizes(ctx, ids)
	if err != nil {
		return err
	}
	for _, f := range files {
		g.Go(func() error {
			if f.excess(ctx, sizes) != 0 {
				r.mu.Lock()
				defer r.mu.Unlock()
				if len(r.wrongSizes) <= maxDamaged {
					r.wrongSizes = append(r.wrongSizes, f)
				}
			}
			return nil
		})
	}
	return nil
}

// excess returns the size of the file minus that of its image. It is 0 if one is unknown, as after a deletion.
func (f wrongSize) excess(ctx context.Context, sizes map[string]int64) int64 {
	size, ok := sizes[f.ImageID]
	if !ok {
		return 0
	}
	info, err := f.store.Backend.Stat(ctx, origin.Locator(f.ImageID, f.Location))
	if err != nil || info.Size < 0 {
		return 0
	}
	return info.Size - size
}

// reportWrongSizes follows reportDamaged, so that each location is reported once.
func (r *run) reportWrongSizes(ctx context.Context) error {
	all := r.wrongSizes
	if len(all) > maxDamaged {
		all, r.result.Incomplete = all[:maxDamaged], true
	}
	slices.SortFunc(all, func(a, b wrongSize) int { return cmp.Compare(a.ID, b.ID) })
	for _, f := range all {
		if r.damaged.has(f.ID) {
			continue
		}
		if err := r.reportWrongSize(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// reportWrongSize checks the file again, because the image may have changed.
func (r *run) reportWrongSize(ctx context.Context, f wrongSize) error {
	elsewhere, err := r.IsElsewhere(ctx, f.Location)
	//mutate:replace TestCheckReportsFilesWithWrongSize elsewhere => elsewhere && false
	if err != nil || elsewhere { // the folders of all nodes can have the same path
		return err
	}
	sizes, err := r.Registry.ImageSizes(ctx, []string{f.ImageID})
	if err != nil {
		return err
	}
	excess := f.excess(ctx, sizes)
	now, err := r.Registry.ObjectOwners(ctx, []string{f.ImageID})
	isUsed := func(o registry.ImageLocation) bool {
		return o.ID == f.ID && o.URL == f.URL && origin.IsReadable(o.Location)
	}
	if err != nil || excess == 0 || !slices.ContainsFunc(now.Locations, isUsed) {
		return err
	}
	p := Problem{
		What: "the file of an image is truncated", Where: f.store.ID, ImageID: f.ImageID,
		Action: "restore the file from a backup, or delete the image",
	}
	if r.spareIn[f.ImageID] != "" {
		p.Action = r.restoreAdvice(f.store, f.ImageLocation)
	}
	if excess > 0 {
		p.What = "the file of an image is larger than the image"
	}
	if slices.ContainsFunc(now.Locations, func(o registry.ImageLocation) bool { return o.ID != f.ID && r.mayExist(ctx, o) }) {
		p.Action = "glimpse store verify " + f.store.ID + " IMAGE: the nodes then restore it from another copy"
	}
	r.reportLocation(p, f.ImageLocation)
	return nil
}
