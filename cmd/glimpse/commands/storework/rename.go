package storework

import (
	"context"
	"fmt"
	"io"
	"slices"

	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/parallel"
	"glimpse/registry/image"
)

// Rename has the flags of glimpse store rename.
type Rename struct {
	DryRun bool     `help:"Only list the images."`
	Store  string   `arg:"" help:"Id of the store."`
	Images []string `arg:"" optional:"" help:"Ids or names of images (default: all images in the store whose data has a random name)."`
}

// Do can be repeated, and then continues with the images that are left.
func (c Rename) Do(ctx context.Context, w *storage.Admin, out, stderr io.Writer) error {
	list, err := c.selectImages(ctx, w)
	if err != nil {
		return err
	}
	if c.DryRun {
		warnings := make([]string, len(list))
		return parallel.RunJobs(ctx, make([]parallel.Job, len(list)), func(ctx context.Context, i int) error {
			warnings[i] = describeName(ctx, w, list[i].ID, c.Store)
			return nil
		}, func(i int, _ error) error {
			fmt.Fprintln(out, list[i].ID)
			fmt.Fprint(stderr, warnings[i]) // scripts read the ids
			return nil
		})
	}
	if len(list) > 0 {
		if err := checkReplacing(ctx, w, c.Store); err != nil {
			return err
		}
	}
	jobs, renamed, failed := newImageJobs(out, "renaming", 1, list), 0, 0
	err = jobs.run(ctx, func(ctx context.Context, i int, progress func(int)) error {
		return w.Copier.GiveName(ctx, list[i].ID, c.Store, progress)
	}, func(i int, err error) error {
		if err == nil {
			renamed++
		} else {
			failed++
			fmt.Fprintf(jobs, "%s: %v\n", list[i].ID, err)
		}
		return nil
	})
	if err != nil {
		return errStopped(renamed, len(list))
	}
	fmt.Fprintf(out, "%d renamed, %d failed\n", renamed, failed)
	if failed > 0 {
		return fmt.Errorf("%d images were not renamed", failed)
	}
	return nil
}

// describeName returns a line if Ironic would not get the correct data of an image.
func describeName(ctx context.Context, w *storage.Admin, imageID, store string) string {
	switch r, err := w.Copier.FindNameWarning(ctx, imageID, store); {
	case err != nil:
		return fmt.Sprintf("%s: the name of its data in store %s could not be checked: %v\n", imageID, store, err)
	case r.Problem != "":
		return fmt.Sprintf("%s: %s\n", imageID, r)
	}
	return ""
}

// selectImages returns the images that need a new name. It omits those in the private folders of other nodes.
func (c Rename) selectImages(ctx context.Context, w *storage.Admin) (list []image.Image, err error) {
	st, err := w.FindStore(c.Store)
	if err != nil {
		return nil, err
	}
	if st.Recorded && st.Unshared {
		return nil, fmt.Errorf("store %s is not shared: run this command on each node of the zone %s", c.Store, st.Zone)
	}
	if !operations.CanRename(&st) {
		return nil, fmt.Errorf("store %s can't rename data: that needs the type file, rbd or swift, "+
			"without read_only, multi_tenant and trial", c.Store)
	}
	if c.Images, err = imagenames.FindIDs(ctx, w.DB, c.Images); err != nil {
		return nil, err
	}
	var all []image.Image
	missing := slices.Clone(c.Images)
	err = forEachImage(ctx, w, c.Images, func(m image.Image) error {
		if len(w.Stores().In(m, c.Store)) == 0 {
			return nil
		}
		switch here, err := isReadableHere(ctx, w, w.Stores().In(m, c.Store)); {
		case err == nil && !here && len(c.Images) > 0:
			return w.ExplainOtherNode(ctx, m, c.Store)
		case err != nil || !here:
			return err
		}
		missing = slices.DeleteFunc(missing, func(id string) bool { return id == m.ID })
		all = append(all, m)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("store %s has no image %s on this node", c.Store, missing[0])
	}
	names := make([]operations.NameReport, len(all))
	err = parallel.RunJobs(ctx, make([]parallel.Job, len(all)), func(ctx context.Context, i int) (err error) {
		names[i], err = w.Copier.CheckName(ctx, all[i], c.Store)
		return err
	}, func(i int, err error) error {
		if err != nil || names[i].NeedsRename() { // an error belongs to this image only
			list = append(list, all[i])
		}
		return nil
	})
	return list, err
}
