package storework

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"glimpse/cmd/glimpse/node/storage"
	"glimpse/registry/image"
)

// Reattach has the flags of glimpse db reattach.
type Reattach struct {
	DryRun bool `help:"Only compare the objects with the hashes."`
}

// Do can be repeated, and then continues with the images that are left.
func (c Reattach) Do(ctx context.Context, w *storage.Admin, out, _ io.Writer) error {
	verb := "attached"
	if c.DryRun {
		verb = "to attach"
	}
	found, search, searchErr := w.FindPossibleCopies(ctx)
	ids := slices.Sorted(maps.Keys(found))
	list, stores := make([]image.Image, len(ids)), make([]string, len(ids))
	for i, id := range ids {
		list[i], _ = w.DB.Images.Get(ctx, id) // only for the size: Reattach reports the error
	}
	jobs, attached, failed := newImageJobs(out, "comparing", 1, list), 0, 0
	err := jobs.run(ctx, func(ctx context.Context, i int, _ func(int)) (err error) {
		stores[i], err = w.Reattach(ctx, ids[i], found[ids[i]], c.DryRun)
		return err
	}, func(i int, err error) error {
		result := "the store " + stores[i] + " has the right data"
		if err == nil {
			attached++
		} else {
			failed, result = failed+1, err.Error()
		}
		fmt.Fprintf(jobs, "[%d/%d] %s: %s\n", i+1, len(ids), ids[i], result)
		return nil
	})
	if err != nil {
		return errStopped(attached+failed, len(ids))
	}
	fmt.Fprintf(out, "%d %s, %d failed\n", attached, verb, failed)
	if search.Incomplete {
		searchErr = errors.Join(searchErr, errors.New("the stores have more unused objects than one run finds: "+
			"repeat the command"))
	}
	if failed > 0 {
		return errors.Join(fmt.Errorf("%s got no data", countImages(failed)), searchErr)
	}
	return searchErr
}
