package plugins

import (
	"context"
	"errors"
	"os"

	"glimpse/proxy/formats/inspect"
	"glimpse/registry/image"
)

// checkWhole returns an error if a work file holds only a part of its disk.
func (p *Pipeline) checkWhole(ctx context.Context, f *os.File, size int64) error {
	if size == 0 { // the result would have a size, and look like a disk
		return image.Errorf(image.Invalid, "The file is empty.")
	}
	err := inspect.NewTables(ctx).Check(size, func(b []byte, off int64) error {
		if err := p.folder.ReadAt(ctx, f, b, off); err != nil {
			return p.fileError(ctx, err)
		}
		return nil
	})
	//mutate:false TestPartOfDiskIsNotConverted
	if partial, ok := errors.AsType[inspect.PartialError](err); ok {
		return image.Errorf(image.Invalid, "%s.", partial)
	}
	return err
}
