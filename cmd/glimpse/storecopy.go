package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"glimpse/cmd/glimpse/internal/storage"
	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry/image"

	"github.com/alecthomas/kong"
)

type storeCopy struct {
	configFlags
	From   string   `help:"Copy the images of this store only." placeholder:"STORE"`
	To     string   `required:"" help:"Target store." placeholder:"STORE"`
	All    bool     `help:"Copy all active and deactivated images, or all those of the --from store."`
	Move   bool     `help:"Delete the copy in the --from store after the command and the nodes have read the new one."`
	DryRun bool     `help:"Only list the images, and say which of them would be converted."`
	Images []string `arg:"" optional:"" help:"Ids or names of images."`
}

func (c storeCopy) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	if c.All == (len(c.Images) > 0) {
		return errors.New("name at least one image, or use --all")
	}
	//mutate:false TestMoveKeepsOldCopyUnlessNewOneIsCorrect
	if c.Move && (c.From == "" || c.From == c.To) {
		return errors.New("--move needs --from, with another store than --to")
	}
	use := storage.Writing
	if c.DryRun {
		use = storage.Reading
	}
	return c.withStoresFor(ctx, use, func(ctx context.Context, w *storage.Admin) error {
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
				"No command reverts that.\n%s\n", c.To, pluralize(len(converted), "image"), conversionEffects)
		}
		//mutate:false TestCopyWarnsBeforeItConverts
		if c.DryRun {
			c.printPlan(out, w, list)
			return nil
		}
		check := sync.OnceValue(func() error { return c.checkNodes(ctx, k.Stderr, w, list, converted) })
		if (c.Move || len(converted) > 0) && check() != nil {
			return check()
		}
		if c.Move {
			return c.move(ctx, out, w, list)
		}
		return c.copyAll(ctx, out, w, list, check)
	})
}

// copyAll begins to copy at once, because the nodes need seconds to answer. The last bytes wait for the check.
func (c storeCopy) copyAll(
	ctx context.Context, out io.Writer, w *storage.Admin, list []image.Image, check func() error,
) error {
	var checking sync.WaitGroup
	checking.Go(func() { _ = check() }) // the next call returns the error again
	defer checking.Wait()
	jobs, copied, failed := c.newJobs(out, w, "copying", 1, list), 0, 0
	err := jobs.run(ctx, func(ctx context.Context, i int, progress func(int)) error {
		left := imageSize(list[i])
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

func (c storeCopy) newJobs(out io.Writer, w *storage.Admin, what string, passes int64, list []image.Image) *imageJobs {
	j := newImageJobs(out, what, passes, list)
	for i, m := range list {
		j.jobs[i].Alone = j.jobs[i].Alone || w.CopyConverts(m, c.To) // the disk is larger than its file
	}
	return j
}

// hasWork reports whether the command would change an image.
func (c storeCopy) hasWork(w *storage.Admin, m image.Image) bool {
	if c.Move {
		return len(w.Stores().In(m, c.From)) > 0
	}
	return len(w.Stores().In(m, c.To)) == 0
}

func (c storeCopy) printPlan(out io.Writer, w *storage.Admin, list []image.Image) {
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
	fmt.Fprintf(out, "%s to %s\n", pluralize(count, "image"), verb)
}

// checkNodes ends before the first image changes. Copies into a store that the nodes get later are harmless.
func (c storeCopy) checkNodes(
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
		//mutate:false TestMoveDeletesNothingThatNodesCannotRead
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
func (c storeCopy) selectImages(ctx context.Context, w *storage.Admin) (list []image.Image, err error) {
	if c.From != "" {
		if _, err := w.FindStore(c.From); err != nil {
			return nil, err
		}
	}
	for _, what := range c.Images {
		m, err := byIDOrName(ctx, w.DB, what, false, w.GetAny)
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
		//mutate:replace TestCopyOfAllImagesIncludesDeactivatedOnes || m.Status == image.Deactivated =>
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
		if other, err := w.Origin.IsOnOtherNode(ctx, l); err != nil || !other {
			return err == nil, err
		}
	}
	return false, nil
}

type storeConvert struct {
	configFlags
	Store  string   `arg:"" help:"Id of the store."`
	Images []string `arg:"" optional:"" help:"Ids or names of images (default: the qcow2 images that the raw_ keys of the store select)."`
	DryRun bool     `help:"Only print the effects and the images."`
}

// conversionEffects is printed before the first image changes, because no command reverts a conversion.
const conversionEffects = `A converted image has another disk_format, size and checksum:
- Terraform replaces the image at its next run, and rebuilds the servers that use it.
- Ansible's image module with a checksum creates a duplicate, and fails at the run after that.
- Nova downloads the full size of the disk to hosts with local disks.
- Ironic reads the former file under the id of the image for 7 days, and then nothing, until you run glimpse store rename.
- Bills and quotas count the full size. This command checks no quota.
Images with the property glimpse_store_as=original keep their file. The keys raw_owners, raw_visibilities, raw_tags
and raw_max_size of the store select images.
`

// Run converts one image after the other. A repeated call continues with the images that are left.
func (c storeConvert) Run(ctx context.Context, k *kong.Context, out io.Writer) error {
	return c.withStores(ctx, func(ctx context.Context, w *storage.Admin) error {
		if _, err := w.FindStore(c.Store); err != nil {
			return err
		}
		list, err := c.selectImages(ctx, w, k.Stderr)
		if err != nil {
			return err
		}
		if len(list) > 0 {
			fmt.Fprint(out, conversionEffects+"\n")
		}
		//mutate:false TestCommandsRemoveOnlyWhatTheirFlagsName
		if c.DryRun {
			for _, m := range list {
				fmt.Fprintln(out, m.ID)
			}
			fmt.Fprintf(out, "%s to convert\n", pluralize(len(list), "image"))
			return nil
		}
		if err := checkReplacing(ctx, w, storesOf(w, list)...); err != nil {
			return err
		}
		converted, failed, kept := 0, 0, 0
		for i, m := range list {
			b := newProgressBar(diskSize(m), fmt.Sprintf("image %d of %d", i+1, len(list)))
			_, err := w.Convert(ctx, m, func(n int) { _ = b.Add(n) })
			_ = b.Finish()
			switch {
			case err == nil:
				converted++
				for _, l := range m.Locations {
					fmt.Fprint(out, describeName(ctx, w, m.ID, w.Stores().NameOf(l)))
				}
			case ctx.Err() != nil:
				return errStopped(converted, len(list))
			case image.KindOf(err) == image.Unsupported: // because of its content, so another run can't help
				kept++
				w.NoteObstacle(ctx, m.ID, err)
				fmt.Fprintf(out, "%s stays qcow2: %v\n", m.ID, err)
			default:
				failed++
				fmt.Fprintf(out, "%s: %v\n", m.ID, err)
			}
		}
		fmt.Fprintf(out, "%d converted, %d failed, %d kept as qcow2\n", converted, failed, kept)
		if failed > 0 || kept > 0 && len(c.Images) > 0 {
			return fmt.Errorf("%d images were not converted", failed+kept)
		}
		return nil
	})
}

// diskSize returns the number of bytes that a conversion writes.
func diskSize(m image.Image) int64 {
	if m.VirtualSize == nil {
		return -1
	}
	return *m.VirtualSize * int64(len(m.Locations))
}

// skipReason says why the command leaves an image that the user has not named. It returns nil for an image to convert.
func skipReason(m image.Image, rule origin.RawRule) error {
	switch err := operations.CheckConvertible(m); {
	case err != nil:
		return err
	case m.Status != image.Active:
		return image.Errorf(image.Conflict, "The image is %s.", m.Status)
	//mutate:false TestStoreCommandsChangeOnlySelectedData
	case !rule.Selects(m):
		return image.Errorf(image.Conflict, "The keys raw_owners, raw_visibilities and raw_tags of the store don't select the image.")
	case m.VirtualSize != nil && *m.VirtualSize > rule.SizeLimit():
		return image.Errorf(image.Conflict, "The disk is larger than raw_max_size of the store.")
	}
	return nil
}

// printSkipped names a disk that stays in another format than raw. Scripts take the ids in the standard output of a dry run
// as those to convert, so the line goes to the standard error.
func printSkipped(stderr io.Writer, m image.Image, reason error) {
	if m.DiskFormat != nil && !slices.Contains([]string{"raw", "iso", "aki", "ari", "ami"}, *m.DiskFormat) {
		fmt.Fprintf(stderr, "skipped %s (%q, %s): %v\n", m.ID, *cmp.Or(m.Name, new("")), *m.DiskFormat, reason)
	}
}

// selectImages returns the images in the store that its rule selects, or those that the user names.
func (c storeConvert) selectImages(ctx context.Context, w *storage.Admin, stderr io.Writer) (list []image.Image, err error) {
	if c.Images, err = findImageIDs(ctx, w.DB, c.Images); err != nil {
		return nil, err
	}
	rule := w.Stores().ByID(c.Store).RawRule
	isNamed := func(m image.Image) bool { return slices.Contains(c.Images, m.ID) }
	err = w.ForEachImage(ctx, func(m image.Image) error {
		in := w.Stores().In(m, c.Store)
		//mutate:replace TestStoreCommandsChangeOnlySelectedData !isNamed(m) => !isNamed(m) && false
		if len(in) == 0 || len(c.Images) > 0 && !isNamed(m) {
			return nil
		}
		if reason := skipReason(m, rule); reason != nil && !isNamed(m) {
			printSkipped(stderr, m, reason)
			return nil
		}
		here, err := isReadableHere(ctx, w, in)
		switch {
		case err != nil:
		case here:
			list = append(list, m)
		case isNamed(m):
			return w.ExplainOtherNode(ctx, m, c.Store)
		default:
			printSkipped(stderr, m, w.ExplainOtherNode(ctx, m, c.Store))
		}
		return err
	})
	for _, id := range c.Images {
		if err == nil && !slices.ContainsFunc(list, func(m image.Image) bool { return m.ID == id }) {
			err = fmt.Errorf("store %s has no image %s", c.Store, id)
		}
	}
	return list, err
}
