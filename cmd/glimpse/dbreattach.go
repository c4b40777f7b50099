package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"glimpse/cmd/glimpse/internal/storage"
)

type dbReattach struct {
	configFlags
	DryRun bool `help:"Only compare the objects with the hashes."`
}

// Run handles one image after the other. A repeated call continues with the images that are left.
func (c dbReattach) Run(ctx context.Context, out io.Writer) error {
	use, verb := storage.Writing, "attached"
	if c.DryRun {
		use, verb = storage.Reading, "to attach"
	}
	return c.withStoresFor(ctx, use, func(ctx context.Context, w *storage.Admin) error {
		found, search, searchErr := w.FindPossibleCopies(ctx)
		attached, failed := 0, 0
		for i, id := range slices.Sorted(maps.Keys(found)) {
			store, err := w.Reattach(ctx, id, found[id], c.DryRun)
			result := "the store " + store + " has the right data"
			switch {
			case err == nil:
				attached++
			case ctx.Err() != nil:
				return fmt.Errorf("stopped after %d of %d images; run the same command again to continue", i, len(found))
			default:
				failed++
				result = err.Error()
			}
			fmt.Fprintf(out, "[%d/%d] %s: %s\n", i+1, len(found), id, result)
		}
		fmt.Fprintf(out, "%d %s, %d failed\n", attached, verb, failed)
		if search.Incomplete {
			searchErr = errors.Join(searchErr, errors.New("the stores have more unused objects than one run finds: "+
				"repeat the command"))
		}
		if failed > 0 {
			return errors.Join(fmt.Errorf("%s got no data", pluralize(failed, "image")), searchErr)
		}
		return searchErr
	})
}
