package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"glimpse/cmd/glimpse/commands/imagenames"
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

type imageRestore struct {
	configFlags
	Images []string `arg:"" name:"image" help:"Ids or names of the images."`
}

func (c imageRestore) Run(ctx context.Context, out io.Writer) error {
	return c.withEvents(ctx, func(db *sqlstore.DB) error {
		var errs []error
		for _, what := range c.Images {
			m, err := imagenames.ByIDOrName(ctx, db, what, true, db.Deletions.RestoreImage)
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
