package storework

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/operations"
	"glimpse/registry/image"
)

// Copy has the flags of glimpse store copy.
type Copy struct {
	From   string   `help:"Copy the images of this store only." placeholder:"STORE"`
	To     string   `required:"" help:"Target store." placeholder:"STORE"`
	All    bool     `help:"Copy all active and deactivated images, or all those of the --from store."`
	Move   bool     `help:"Delete the copy in the --from store after the command and the nodes have read the new one."`
	DryRun bool     `help:"Only list the images, and say which of them would be converted."`
	Images []string `arg:"" optional:"" help:"Ids or names of images."`
}

// CheckFlags needs no database.
func (c Copy) CheckFlags() error {
	if c.All == (len(c.Images) > 0) {
		return errors.New("name at least one image, or use --all")
	}
	//mutate:false cmd/glimpse/commands.TestMoveKeepsOldCopyUnlessNewOneIsCorrect
	if c.Move && (c.From == "" || c.From == c.To) {
		return errors.New("--move needs --from, with another store than --to")
	}
	return nil
}

// Do follows CheckFlags.
func (c Copy) Do(ctx context.Context, w *storage.Admin, out, stderr io.Writer) error {
	if _, err := w.FindStore(c.To); err != nil {
		return err
	}
	list, err := c.selectImages(ctx, w)
	if err != nil {
		return err
	}
	converted := slices.DeleteFunc(slices.Clone(list), func(m image.Image) bool { return !w.CopyConverts(m, c.To) })
	if len(converted) > 0 {
		fmt.Fprintf(out, "The store %s has store_as: raw, so the command converts %s from qcow2 to raw. "+
			"No command reverts that.\n%s\n", c.To, countImages(len(converted)), conversionEffects)
	}
	//mutate:false cmd/glimpse/commands.TestCopyWarnsBeforeItConverts
	if c.DryRun {
		c.printPlan(out, w, list)
		return nil
	}
	check := sync.OnceValue(func() error { return c.checkNodes(ctx, stderr, w, list, converted) })
	if (c.Move || len(converted) > 0) && check() != nil {
		return check()
	}
	if c.Move {
		return c.move(ctx, out, w, list)
	}
	return c.copyAll(ctx, out, w, list, check)
}

// copyAll begins to copy at once, because the nodes need seconds to answer. The last bytes wait for the check.
func (c Copy) copyAll(
	ctx context.Context, out io.Writer, w *storage.Admin, list []image.Image, check func() error,
) error {
	var checking sync.WaitGroup
	checking.Go(func() { _ = check() }) // the next call returns the error again
	defer checking.Wait()
	jobs, copied, failed := c.newJobs(out, w, "copying", 1, list), 0, 0
	err := jobs.run(ctx, func(ctx context.Context, i int, progress func(int)) error {
		left := ImageSize(list[i])
		wait := func(data []byte) error {
			if left -= int64(len(data)); left > 0 {
				return nil
			}
			return check()
		}
		if err := wait(nil); err != nil { // an empty image has no last bytes
			return err
		}
		return w.CopyWith(ctx, list[i], c.To, operations.CopyOptions{Progress: progress, Wait: wait})
	}, func(i int, err error) error {
		switch {
		case err == nil:
			copied++
		case errors.Is(err, operations.ErrHasIt):
		case check() != nil:
			return check()
		default:
			failed++
			fmt.Fprintf(jobs, "%s: %v\n", list[i].ID, err)
		}
		return nil
	})
	if err != nil && ctx.Err() != nil {
		return errStopped(copied, len(list))
	} else if err != nil {
		return err
	}
	fmt.Fprintf(out, "%d copied, %d already in the store, %d failed\n", copied, len(list)-copied-failed, failed)
	if failed > 0 {
		return fmt.Errorf("%d images were not copied", failed)
	}
	return check()
}

func (c Copy) newJobs(out io.Writer, w *storage.Admin, what string, passes int64, list []image.Image) *imageJobs {
	j := newImageJobs(out, what, passes, list)
	for i, m := range list {
		j.jobs[i].Alone = j.jobs[i].Alone || w.CopyConverts(m, c.To) // the disk is larger than its file
	}
	return j
}

// hasWork reports whether the command would change an image.
func (c Copy) hasWork(w *storage.Admin, m image.Image) bool {
	if c.Move {
		return len(w.Stores().In(m, c.From)) > 0
	}
	return len(w.Stores().In(m, c.To)) == 0
}

func (c Copy) printPlan(out io.Writer, w *storage.Admin, list []image.Image) {
	verb, count := "copy", 0
	if c.Move {
		verb = "move"
	}
	for _, m := range list {
		if !c.hasWork(w, m) {
			continue
		}
		remark := ""
		if m.DeletedAt != nil {
			remark = " (deleted, but keeps its data)"
		} else if w.CopyConverts(m, c.To) {
			remark = " (converted to raw)"
		}
		count++
		fmt.Fprintln(out, m.ID+remark)
	}
	fmt.Fprintf(out, "%s to %s\n", countImages(count), verb)
}

// checkNodes ends before the first image changes. Copies into a store that the nodes get later are harmless.
func (c Copy) checkNodes(
	ctx context.Context, stderr io.Writer, w *storage.Admin, list, converted []image.Image,
) error {
	if !slices.ContainsFunc(list, func(m image.Image) bool { return c.hasWork(w, m) }) {
		return nil
	}
	switch err := w.CheckTarget(ctx, c.To, c.Move); {
	case !c.Move && errors.Is(err, storage.ErrNodesLackStore):
		fmt.Fprintln(stderr, "glimpse: warning:", err)
	case err != nil:
		return fmt.Errorf("no image was changed: %w", err)
	}
	return checkReplacing(ctx, w, storesOf(w, converted)...)
}

// checkReplacing precedes a conversion or a rename. The nodes must find the new object, because the old one goes later.
// A node without the store could not read the old object either.
func checkReplacing(ctx context.Context, w *storage.Admin, stores ...string) error {
	for _, id := range stores {
		//mutate:false cmd/glimpse/commands.TestMoveDeletesNothingThatNodesCannotRead
		if err := w.CheckTarget(ctx, id, false); err != nil && !errors.Is(err, storage.ErrNodesLackStore) {
			return fmt.Errorf("no image was changed: %w", err)
		}
	}
	return nil
}

// storesOf returns the ids of the known stores with a copy of these images.
func storesOf(w *storage.Admin, list []image.Image) (ids []string) {
	for _, st := range w.Stores().Known() {
		if slices.ContainsFunc(list, func(m image.Image) bool { return len(w.Stores().In(m, st.ID)) > 0 }) {
			ids = append(ids, st.ID)
		}
	}
	return ids
}

// selectImages includes the deleted images that keep their data only if the command empties a store, or gets their ids.
func (c Copy) selectImages(ctx context.Context, w *storage.Admin) (list []image.Image, err error) {
	if c.From != "" {
		if _, err := w.FindStore(c.From); err != nil {
			return nil, err
		}
	}
	for _, what := range c.Images {
		m, err := imagenames.ByIDOrName(ctx, w.DB, what, false, w.GetAny)
		if err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	if !c.All {
		return list, nil
	}
	forEach := w.ForEachImage
	if c.Move {
		forEach = w.ForEachAny
	}
	err = forEach(ctx, func(m image.Image) error {
		from := m.Locations
		if c.From != "" {
			from = w.Stores().In(m, c.From)
		}
		here, err := isReadableHere(ctx, w, from)
		//mutate:replace cmd/glimpse/commands.TestCopyOfAllImagesIncludesDeactivatedOnes || m.Status == image.Deactivated =>
		if here && (m.Status == image.Active || m.Status == image.Deactivated) {
			list = append(list, m)
		}
		return err
	})
	return list, err
}

// isReadableHere reports whether a location is outside the private folders of other nodes, which only they can copy.
func isReadableHere(ctx context.Context, w *storage.Admin, places []image.Location) (bool, error) {
	for _, l := range places {
		if other, err := w.Resolver.IsOnOtherNode(ctx, l); err != nil || !other {
			return err == nil, err
		}
	}
	return false, nil
}
