package storework

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"glimpse/cmd/glimpse/commands/imagenames"
	"glimpse/cmd/glimpse/commands/progress"
	"glimpse/cmd/glimpse/node/storage"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// Convert has the flags of glimpse store convert.
type Convert struct {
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

// Do converts one image after the other. A repeated call continues with the images that are left.
func (c Convert) Do(ctx context.Context, w *storage.Admin, out, stderr io.Writer) error {
	if _, err := w.FindStore(c.Store); err != nil {
		return err
	}
	list, err := c.selectImages(ctx, w, stderr)
	if err != nil {
		return err
	}
	if len(list) > 0 {
		fmt.Fprint(out, conversionEffects+"\n")
	}
	//mutate:false cmd/glimpse/commands.TestCommandsRemoveOnlyWhatTheirFlagsName
	if c.DryRun {
		for _, m := range list {
			fmt.Fprintln(out, m.ID)
		}
		fmt.Fprintf(out, "%s to convert\n", countImages(len(list)))
		return nil
	}
	if err := checkReplacing(ctx, w, storesOf(w, list)...); err != nil {
		return err
	}
	converted, failed, kept := 0, 0, 0
	for i, m := range list {
		b := progress.NewBar(diskSize(m), fmt.Sprintf("image %d of %d", i+1, len(list)))
		_, err := w.Copier.Convert(ctx, m, func(n int) { _ = b.Add(n) })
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
			w.Copier.NoteObstacle(ctx, m.ID, err)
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
	//mutate:false cmd/glimpse/commands.TestStoreCommandsChangeOnlySelectedData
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
func (c Convert) selectImages(ctx context.Context, w *storage.Admin, stderr io.Writer) (list []image.Image, err error) {
	if c.Images, err = imagenames.FindIDs(ctx, w.DB, c.Images); err != nil {
		return nil, err
	}
	rule := w.Stores().ByID(c.Store).RawRule
	isNamed := len(c.Images) > 0
	err = forEachImage(ctx, w, c.Images, func(m image.Image) error {
		in := w.Stores().In(m, c.Store)
		if len(in) == 0 {
			return nil
		}
		if reason := skipReason(m, rule); reason != nil && !isNamed {
			printSkipped(stderr, m, reason)
			return nil
		}
		here, err := isReadableHere(ctx, w, in)
		switch {
		case err != nil:
		case here:
			list = append(list, m)
		case isNamed:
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
