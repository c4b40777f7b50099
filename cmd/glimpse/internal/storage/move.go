package storage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/proxy/operations"
	"glimpse/proxy/origin"
	"glimpse/registry"
	"glimpse/registry/image"
)

// ErrNothingToMove says that an image has left the old store, or is deleted.
var ErrNothingToMove = errors.New("moved before or deleted")

var errNoOwnCopy = errors.New("the new store has no copy of its own: both stores may lead to the same object")

// Move is an image with a verified copy in its new store, and with its old copy.
type Move struct {
	ImageID string
	// Due is the time for FinishMove. A command does not notify the nodes, so until then their cached records may name
	// only the old copy.
	Due time.Time

	from     string
	verified int64 // id of the new location
}

// BeginMove copies an image unless the new store has it, and reads the new copy back. It deletes nothing. progress gets
// the bytes of both steps.
func (a *Admin) BeginMove(ctx context.Context, imageID, from, to string, progress func(bytes int)) (Move, error) {
	m, err := a.loadToMove(ctx, imageID)
	if err != nil {
		return Move{}, err
	}
	if len(a.Stores().In(m, from)) == 0 {
		if len(a.Stores().In(m, to)) > 0 {
			return Move{}, ErrNothingToMove
		}
		return Move{}, fmt.Errorf("the store %s has no copy of the image", from)
	}
	if len(a.Stores().In(m, to)) == 0 {
		err = a.Copy(ctx, m, to, progress)
	}
	if err != nil && !errors.Is(err, operations.ErrHasIt) {
		return Move{}, err
	}
	move := Move{ImageID: m.ID, Due: time.Now().Add(a.owner.Config.Registry.MaxStaleness), from: from}
	if m, err = a.loadToMove(ctx, imageID); err != nil {
		return Move{}, err
	}
	err = fmt.Errorf("the copy in the store %s was removed meanwhile", to)
	for _, l := range a.Stores().In(m, to) { // after a repair, the store has a lost and a correct copy
		if err = a.verifyNewCopy(ctx, m, l, from, progress); err == nil {
			move.verified = l.ID
			break
		}
	}
	return move, err
}

func (a *Admin) loadToMove(ctx context.Context, imageID string) (image.Image, error) {
	m, err := a.DB.Get(ctx, imageID)
	if image.KindOf(err) == image.NotFound {
		return m, ErrNothingToMove
	}
	return m, err
}

// verifyNewCopy reads all data of l. Without a hash or a manifest, it compares the data with that in the old store.
func (a *Admin) verifyNewCopy(
	ctx context.Context, m image.Image, l image.Location, from string, progress func(int),
) error {
	to := a.Stores().NameOf(l)
	if elsewhere, err := a.Origin.IsOnOtherNode(ctx, l); err != nil {
		return err
	} else if elsewhere {
		return a.ExplainOtherNode(ctx, m, to)
	}
	v, err := a.Verify(ctx, m, l, progress)
	isCorrect := err == nil && v.Good()
	//mutate:false TestMoveComparesCopiesWithoutHash
	if old := a.Stores().In(m, from); isCorrect && v.Unproven && len(old) > 0 {
		isCorrect, err = a.haveSameData(ctx, m, old[0], l)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the copy in the store %s could not be verified: %w", to, err)
	//mutate:false cmd/glimpse.TestMoveKeepsOldCopyUnlessNewOneIsCorrect
	case !isCorrect:
		return fmt.Errorf("the new copy is missing or has wrong data: run glimpse store verify %s %s", to, m.ID)
	}
	return nil
}

func (a *Admin) haveSameData(ctx context.Context, m image.Image, x, y image.Location) (bool, error) {
	var sums [2][]byte
	for i, l := range []image.Location{x, y} {
		r, err := a.Origin.ResolveUncached(ctx, m, l)
		if err != nil {
			return false, err
		}
		h := sha256.New()
		if _, err := a.Origin.ReadAll(ctx, r, h); err != nil {
			return false, err
		}
		sums[i] = h.Sum(nil)
	}
	return bytes.Equal(sums[0], sums[1]), nil
}

// FinishMove removes the copies in the old store as DELETE /v2/stores does, with all its guards. waits says that the
// image has left the store, and that the reaper still has to delete the data.
func (a *Admin) FinishMove(ctx context.Context, move Move) (waits bool, err error) {
	m, err := a.loadToMove(ctx, move.ImageID)
	if err != nil {
		return false, err
	}
	isVerified := func(l image.Location) bool { return l.ID == move.verified && origin.IsReadable(l) }
	//mutate:false TestMoveComparesCopiesWithoutHash
	if !slices.ContainsFunc(m.Locations, isVerified) {
		return false, errors.New("the new copy was removed or replaced meanwhile")
	}
	if m.Status == image.Deactivated {
		return false, errors.New("the image is copied, but deactivated: reactivate it while you repeat the command")
	}
	old := a.Stores().In(m, move.from)
	for _, l := range old {
		isOne, err := a.Twins().IsOneObject(ctx, m.ID, l, m.Locations[slices.IndexFunc(m.Locations, isVerified)])
		if err != nil {
			return false, fmt.Errorf("the stores can't prove that they are two places: %w", err)
		}
		//mutate:false TestMoveRefusesOneBucketWithTwoProtocols
		if isOne {
			return false, errNoOwnCopy
		}
	}
	for range old {
		err := a.DeleteFromStore(registry.WithBulkDeletion(ctx), m, move.from)
		if image.KindOf(err) == image.Forbidden { // the text for users advises to delete the image
			return false, errNoOwnCopy
		} else if err != nil {
			return false, err
		}
	}
	owners, err := a.DB.ObjectOwners(ctx, []string{m.ID})
	return err != nil || slices.ContainsFunc(owners.Uploads, func(up registry.ObjectUpload) bool {
		// A conversion to a raw disk leaves the former file in the old store for some days.
		return up.Pending && (up.Store == move.from || slices.ContainsFunc(old, up.Location().MayShareObject))
	}), nil
}
