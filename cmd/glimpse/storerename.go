package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"glimpse/cmd/glimpse/internal/storage"
	"glimpse/proxy/operations"
	"glimpse/registry/image"
)

type storeRename struct {
	configFlags
	DryRun bool     `help:"Only list the images."`
	Store  string   `arg:"" help:"Id of the store."`
	Images []string `arg:"" optional:"" help:"Ids or names of images (default: all images in the store whose data has a random name)."`
}

// Run renames one image after the other. A repeated call continues with the images that are left.
func (c storeRename) Run(ctx context.Context, out io.Writer) error {
	return c.withStores(ctx, func(ctx context.Context, w *storage.Admin) error {
		list, err := c.selectImages(ctx, w)
		if err != nil {
			return err
		}
		if c.DryRun {
			for _, m := range list {
				fmt.Fprintln(out, m.ID)
				printNameWarning(ctx, os.Stderr, w, m.ID, c.Store) // scripts read the ids
			}
			return nil
		}
		if len(list) > 0 {
			if err := checkReplacing(ctx, w, c.Store); err != nil {
				return err
			}
		}
		renamed, failed := 0, 0
		for i, m := range list {
			b := newProgressBar(imageSize(m), fmt.Sprintf("image %d of %d", i+1, len(list)))
			err := w.GiveName(ctx, m.ID, c.Store, func(n int) { _ = b.Add(n) })
			_ = b.Finish()
			switch {
			case err == nil:
				renamed++
			case ctx.Err() != nil:
				return fmt.Errorf("stopped after %d of %d images; run the same command again to continue", renamed, len(list))
			default:
				failed++
				fmt.Fprintf(out, "%s: %v\n", m.ID, err)
			}
		}
		fmt.Fprintf(out, "%d renamed, %d failed\n", renamed, failed)
		if failed > 0 {
			return fmt.Errorf("%d images were not renamed", failed)
		}
		return nil
	})
}

// printNameWarning prints a line if Ironic would not get the correct data of an image.
func printNameWarning(ctx context.Context, out io.Writer, w *storage.Admin, imageID, store string) {
	switch r, err := w.FindNameWarning(ctx, imageID, store); {
	case err != nil:
		fmt.Fprintf(out, "%s: the name of its data in store %s could not be checked: %v\n", imageID, store, err)
	case r.Problem != "":
		fmt.Fprintf(out, "%s: %s\n", imageID, r)
	}
}

// selectImages returns the images that need a new name. It omits those in the private folders of other nodes.
func (c storeRename) selectImages(ctx context.Context, w *storage.Admin) (list []image.Image, err error) {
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
	if c.Images, err = findImageIDs(ctx, w.DB, c.Images); err != nil {
		return nil, err
	}
	missing := slices.Clone(c.Images)
	err = w.ForEachImage(ctx, func(m image.Image) error {
		if len(w.Stores().In(m, c.Store)) == 0 || len(c.Images) > 0 && !slices.Contains(c.Images, m.ID) {
			return nil
		}
		switch here, err := isReadableHere(ctx, w, w.Stores().In(m, c.Store)); {
		case err == nil && !here && len(c.Images) > 0:
			return w.ExplainOtherNode(ctx, m, c.Store)
		case err != nil || !here:
			return err
		}
		missing = slices.DeleteFunc(missing, func(id string) bool { return id == m.ID })
		if r, err := w.CheckName(ctx, m, c.Store); err != nil || r.NeedsRename() { // an error belongs to this image only
			list = append(list, m)
		}
		return nil
	})
	if err == nil && len(missing) > 0 {
		err = fmt.Errorf("store %s has no image %s on this node", c.Store, missing[0])
	}
	return list, err
}
