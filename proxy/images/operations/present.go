package operations

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"uuid"

	"glimpse/backends"
	"glimpse/proxy/images/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// A row says that an object was complete once. A cleanup job or a restore may have removed or shortened the object
// since then. So an image becomes active only after the store was asked.

// IsStagedPresent reports whether the store has the staged object with its size. It also returns false if only other
// nodes can ask the store. The error says that the store does not answer.
func (s *Uploader) IsStagedPresent(ctx context.Context, up registry.StagedUpload) (bool, error) {
	if node := up.Activation.Node; node != "" && node != s.nodeID || !s.CanWrite([]string{up.Store}) {
		return false, nil
	}
	err := s.checkObject(ctx, up.ImageID, up.Location(), up.Size)
	if image.KindOf(err) == image.Conflict {
		return false, nil
	}
	return err == nil, err
}

// CheckPresent returns Conflict if the object at a location of the image is missing or has another size, and
// Unavailable if its store does not answer.
func (s *Uploader) CheckPresent(ctx context.Context, m image.Image) error {
	for _, l := range m.Locations {
		if m.Size == nil {
			return image.Errorf(image.Conflict, "The size of the image's data is unknown.")
		}
		if err := s.checkObject(ctx, m.ID, l, *m.Size); err != nil {
			return err
		}
	}
	return nil
}

func (s *Uploader) checkObject(ctx context.Context, imageID string, l image.Location, size int64) error {
	st := s.stores.Of(l)
	if st == nil {
		return origin.ErrUnknownStore
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	info, err := st.Backend.Stat(ctx, origin.Locator(imageID, l))
	switch {
	case errors.Is(err, backends.ErrNotFound):
		return image.Wrap(image.Conflict, fmt.Errorf("store %s: %w", st.ID, err),
			"The image's data is missing from its store. Upload or import the data again.")
	case err != nil:
		return origin.Unavailable(err)
	//mutate:false proxy/images/importing.TestLostStagedDataFailsTheImport
	case info.Size >= 0 && info.Size != size:
		return image.Errorf(image.Conflict,
			"The image's data has %d bytes in its store instead of %d. Upload or import the data again.", info.Size, size)
	}
	return nil
}

// Answers reports whether a store answers a request. It asks for an object that nobody has written.
func (s *Uploader) Answers(ctx context.Context, store string) bool {
	st := s.stores.ByID(store)
	w, err := st.Backend.Create(ctx, uuid.New().String()+"-"+strings.ReplaceAll(uuid.New().String(), "-", ""), 0)
	if err == nil {
		at := w.Locator().AsOwn()
		_ = w.Cancel() // nothing was written
		_, err = st.Backend.Stat(ctx, at)
	}
	return ctx.Err() == nil && !errors.Is(err, backends.ErrUnavailable)
}
