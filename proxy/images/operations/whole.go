package operations

import (
	"context"
	"errors"

	"glimpse/proxy/formats/inspect"
	"glimpse/proxy/images/origin"
	"glimpse/registry/image"
)

// newTables returns nil unless the upload must check that its file holds a whole disk.
func (u Upload) newTables(ctx context.Context) *inspect.Tables {
	m := u.Image
	//mutate:true proxy/images/importing.TestDownloadOfPartialDiskFails
	if !u.MustBeWhole || !inspect.MayBePartial(*m.DiskFormat, *m.ContainerFormat) {
		return nil
	}
	return inspect.NewTables(ctx)
}

// checkTables judges the tables that were found while the file arrived, before the store commits the file.
func (r received) checkTables() error {
	switch {
	case r.tables == nil:
		return nil
	case r.size == 0:
		return image.Errorf(image.Unsupported, "The file is empty.")
	}
	return explainPartial(r.tables.Verdict(r.size))
}

// checkOtherTables reads the tables from the store that lie before the place that points to them. Most files have none.
func (a *attempt) checkOtherTables(ctx context.Context, o stored) error {
	//mutate:true proxy/images/importing.TestDownloadOfPartialDiskFails
	if o.tables == nil {
		return nil
	}
	file := a.s.setUploaded(a.s.newStoredFile(ctx, o.size), a.st, o)
	return explainPartial(o.tables.Check(o.size, func(p []byte, off int64) error {
		part := storedRange{file, ctx, off, int64(len(p))}
		if _, err := part.WriteTo(&fixedBuffer{p[:0:len(p)]}); err != nil {
			return origin.UserError(err)
		}
		return nil
	}))
}

func explainPartial(err error) error {
	if partial, ok := errors.AsType[inspect.PartialError](err); ok {
		return image.Errorf(image.Unsupported, "%s.", partial)
	}
	return err
}
