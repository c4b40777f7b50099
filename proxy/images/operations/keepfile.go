package operations

import (
	"context"
	"errors"

	"glimpse/backends"
	"glimpse/cachestore/chunk"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

// The option store_as: raw must not make an upload or a copy fail. If a disk can't be stored raw, the image gets its qcow2
// file, and a property with the reason.

// isObstacle reports whether the file of an image can still be stored after this error of its raw disk.
func isObstacle(ctx context.Context, err error) bool {
	return ctx.Err() == nil && image.KindOf(err) != image.Gone && !errors.Is(err, chunk.ErrCorrupt)
}

// maxReason is the length of a property that Nova copies without cutting it.
const maxReason = 255

// explainObstacle returns a text for users. The log gets the whole error, whose causes may contain internal details.
func (s *Uploader) explainObstacle(ctx context.Context, imageID string, obstacle error) string {
	s.log.InfoContext(ctx, "an image keeps its qcow2 file, because it can't become a raw disk", "image", imageID, "error", obstacle)
	known, ok := errors.AsType[*image.Error](obstacle)
	if !ok || known.Kind == image.Internal {
		return "The conversion has failed because of an internal error."
	}
	return usertext.Cut(known.Msg, maxReason)
}

// NoteObstacle stores in the record why an active image has kept its qcow2 file. Errors are only logged.
func (s *Copier) NoteObstacle(ctx context.Context, imageID string, obstacle error) {
	reason := s.uploader.explainObstacle(ctx, imageID, obstacle)
	_, err := s.registry.Update(ctx, imageID, func(m *image.Image) error {
		if CheckConvertible(*m) == nil {
			m.SetNotConverted(reason)
		}
		return nil
	})
	if err != nil && image.KindOf(err) != image.NotFound {
		s.log.WarnContext(ctx, "the record of an image does not say why the image was not converted", "image", imageID, "error", err)
	}
}

// keepFile completes the upload with its qcow2 file o. The file has left Glance's name to its disk, and Ironic needs this
// name. So the image gets a copy with this name if the store can write one.
func (a *attempt) keepFile(ctx context.Context, o stored, obstacle error) (image.Image, error) {
	a.converted = &registry.Conversion{Obstacle: a.s.explainObstacle(ctx, a.up.ImageID, obstacle)}
	if _, hasNames := backends.As[backends.Publisher](a.st.Backend); hasNames {
		c, copied := a.newSecondUpload(*a.converted), o
		err := a.writeLeased(ctx, func(ctx context.Context) (err error) {
			if copied.at, copied.info, err = c.copyFile(ctx, o); err != nil {
				c.giveUp(ctx)
			}
			return err
		})
		if err == nil {
			c.keep, a.keep = a.keep, nil
			m, err := c.finish(ctx, copied)
			if err != nil {
				c.giveUp(ctx)
			}
			return m, err
		}
		if !isObstacle(ctx, err) {
			return image.Image{}, err
		}
		a.s.log.WarnContext(ctx, "the data of an image keeps a random name: run glimpse store rename", "image", a.up.ImageID, "error", err)
	}
	// The second upload has ended the reservation of this one.
	if err := registry.OutlastOutage(ctx, func() error {
		_, err := a.s.quotas.Reserve(ctx, a.up.Token, a.u.Image.OwnerID(), o.size)
		return err
	}); err != nil {
		return image.Image{}, err
	}
	return a.finish(ctx, o)
}

// copyFile writes the object of the original upload again. Each chunk is compared with its digest.
func (u secondUpload) copyFile(ctx context.Context, o stored) (at backends.Locator, info backends.Info, err error) {
	if err := registry.OutlastOutage(ctx, func() error { return u.register(ctx) }); err != nil {
		return at, info, err
	}
	u.u.Announced = o.size
	err = u.writeLeased(ctx, func(ctx context.Context) error {
		file := u.s.setUploaded(u.s.newStoredFile(ctx, o.size), u.st, o)
		if at, err = u.writeObject(ctx, file.copyTo); err != nil {
			return err
		}
		if info, err = u.st.Backend.Stat(ctx, at); err != nil {
			return origin.Unavailable(err)
		}
		return nil
	})
	return at, info, err
}
