package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/internal/imagenames"
	"glimpse/registry/image"
	"glimpse/registry/sqlstore"
)

type imageCmd struct {
	List    imageList    `cmd:"" help:"List images."`
	Show    imageShow    `cmd:"" help:"Show the attributes of an image, where it is cached, and whether it can boot at once."`
	Delete  imageDelete  `cmd:"" help:"Delete images."`
	Link    imageLinkCmd `cmd:"" help:"Print a link with which an image can be downloaded without a token."`
	Restore imageRestore `cmd:"" help:"Restore images that were deleted with api.delayed_delete, until api.scrub_time has passed."`
}

type imageDelete struct {
	loginFlags
	quietFlag
	Images []string `arg:"" name:"image" help:"Ids or names of the images. A hidden image needs its id."`
	DryRun bool     `help:"Only print the id, the name and the owner of each image that would be deleted."`
}

// Run finds all images before it deletes one, so that a deletion does not change the meaning of a later name.
func (c imageDelete) Run(ctx context.Context, out io.Writer) error {
	if c.Quiet && !c.DryRun {
		out = io.Discard
	}
	return apiFlags{loginFlags: c.loginFlags, quietFlag: c.quietFlag}.withSession(ctx, func(ctx context.Context, s *imageapi.Session) error {
		var found []imageapi.Record
		var errs []error
		for _, what := range c.Images {
			m, err := s.FindForDeletion(ctx, what)
			isSame := func(other imageapi.Record) bool { return other.Text("id") == m.Text("id") }
			if err == nil && !slices.ContainsFunc(found, isSame) {
				found = append(found, m)
			}
			if err != nil && (ctx.Err() != nil || imageapi.CodeOf(err) == imageapi.Unreachable) {
				return err
			}
			errs = append(errs, err)
		}
		for _, m := range found {
			//mutate:false TestCommandsRemoveOnlyWhatTheirFlagsName
			if c.DryRun {
				errs = append(errs, previewDeletion(out, m))
				continue
			}
			id := m.Text("id")
			err := s.DeleteImage(ctx, id)
			if err == nil {
				fmt.Fprintln(out, "deleted", printable(id))
				continue
			}
			if errs = append(errs, fmt.Errorf("image %s: %w", id, err)); ctx.Err() != nil {
				break
			}
		}
		return errors.Join(errs...)
	})
}

// previewDeletion fails for a protected image, with the code that its deletion would have.
func previewDeletion(out io.Writer, m imageapi.Record) error {
	what := fmt.Sprintf("%s (name %q, owner %s)", m.Text("id"), m.Text("name"), cmp.Or(m.Text("owner"), "none"))
	if m["protected"] == true {
		return imageapi.Errorf(imageapi.NotAllowed, "image %s is protected, so it can't be deleted", what)
	}
	_, err := fmt.Fprintln(out, "would delete", printable(what))
	return err
}

type imageRestore struct {
	configFlags
	Images []string `arg:"" name:"image" help:"Ids or names of the images."`
}

func (c imageRestore) Run(ctx context.Context, out io.Writer) error {
	return c.withEvents(ctx, func(db *sqlstore.DB) error {
		var errs []error
		for _, what := range c.Images {
			m, err := imagenames.ByIDOrName(ctx, db, what, true, db.RestoreImage)
			if err == nil {
				fmt.Fprintln(out, "restored", m.ID)
				if m.Status == image.Deactivated {
					fmt.Fprintln(os.Stderr, m.ID, "is deactivated, as before its deletion")
				}
				warnOfDeletedKeys(m)
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	})
}

// warnOfDeletedKeys names the encryption keys that the deletion of an image has deleted at once, as in Glance. The
// command can't ask the key manager, because it has no token of the key's owner.
func warnOfDeletedKeys(m image.Image) {
	for _, key := range image.KeyProperties() {
		if id := m.Properties[key.ID]; id != "" && key.Policy != "" && m.Properties[key.Policy] == image.DeleteKey {
			printWarning(fmt.Sprintf("%s: the deletion of the image has also ordered the deletion of its encryption "+
				"key %s. The key is probably gone, and nobody can read the data without it. "+
				"The owner can look for the key with openstack secret list", m.ID, id))
		}
	}
}
