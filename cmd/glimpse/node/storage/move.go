package storage

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"glimpse/backends"
	"glimpse/proxy/images/operations"
	"glimpse/proxy/images/origin"
	"glimpse/proxy/images/parallel"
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
	Job parallel.Job // for FinishMove

	from     string
	verified int64 // id of the new location
	doubt    error // why the nodes may be unable to read the new copy
}

// MoveBatch is the most moves for one call of ConfirmMoves.
const MoveBatch = 100

var (
	errUnread    = errors.New("no running node has read the new copy")
	errLostCopy  = errors.New("the new copy is missing")
	errHasClones = errors.New("the old copy is in use, usually by clones of format 1, so its pool must stay: flatten " +
		"or remove the clones that rbd children POOL/ID@snap lists, and repeat the command")
)

// BeginMove copies an image unless the new store has it, and reads the new copy back. It deletes no existing data.
// progress gets the bytes of both steps.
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
	earlierCopies := len(a.Stores().In(m, to))
	if earlierCopies == 0 {
		err = a.CopyAny(ctx, m, to, progress)
	}
	if err != nil && !errors.Is(err, operations.ErrHasIt) {
		return Move{}, err
	}
	move := Move{ImageID: m.ID, Due: time.Now().Add(a.owner.Config.Registry.MaxStaleness), from: from, doubt: errUnread}
	if m, err = a.loadToMove(ctx, imageID); err != nil {
		return Move{}, err
	}
	move.Job = parallel.NewJob(m)
	err = fmt.Errorf("the copy in the store %s was removed meanwhile", to)
	for _, l := range a.Stores().In(m, to) { // after a repair, the store has a lost and a correct copy
		if err = a.verifyNewCopy(ctx, m, l, from, progress); err == nil {
			move.verified = l.ID
			if old := a.Stores().In(m, from); len(old) > 0 {
				_ = a.Copier.PrepareDownloads(ctx, m, old[0], l) // a damaged old copy must not prevent its replacement
			}
			break
		}
	}
	// An earlier command may have written its copy into a container. The removal needs the proof of another copy.
	//mutate:false cmd/glimpse/commands.TestRepeatedMoveReplacesLostCopy
	if earlierCopies == 1 && errors.Is(err, errLostCopy) && a.withKept.Deleter.DeleteFromStore(ctx, m, to) == nil {
		return a.BeginMove(ctx, imageID, from, to, progress)
	}
	return move, err
}

// ConfirmMoves lets the running nodes read the new copies. FinishMove refuses a move unless one node has read its copy,
// and no node has failed to. The command's own read is no proof, because a container may lack the volume of the store.
func (a *Admin) ConfirmMoves(ctx context.Context, to string, moves []Move) (hasNodes bool, err error) {
	q := question{Store: to}
	for _, move := range moves {
		q.Copies = append(q.Copies, copyRef{move.ImageID, move.verified})
	}
	r, err := a.ask(ctx, q, true)
	if err == nil && r.hasNodes() {
		err = a.checkReplies(ctx, to, r, true)
	}
	if err != nil {
		return true, err
	}
	for i, move := range moves {
		hasTried := func(one answer) bool { _, ok := one.Reads[move.verified]; return ok }
		switch failed := r.nodesWith(func(one answer) bool { return one.Reads[move.verified] != "" }); {
		//mutate:false TestMoveNeedsReadOfRunningNode
		case len(failed) > 0:
			moves[i].doubt = fmt.Errorf("running nodes can't read the new copy: %s; %s",
				a.nameNodes(ctx, r, failed), r.answers[failed[0]].Reads[move.verified])
		//mutate:true TestMoveNeedsReadOfRunningNode
		case len(r.nodesWith(hasTried)) > 0:
			moves[i].doubt = nil
		}
	}
	return r.hasNodes(), nil
}

func (a *Admin) loadToMove(ctx context.Context, imageID string) (image.Image, error) {
	m, err := a.GetAny(ctx, imageID)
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
	if elsewhere, err := a.Resolver.IsOnOtherNode(ctx, l); err != nil {
		return err
	} else if elsewhere {
		return a.ExplainOtherNode(ctx, m, to)
	}
	v, err := a.Copier.Verify(ctx, m, l, progress)
	isCorrect := err == nil && v.Good()
	//mutate:false TestMoveComparesCopiesWithoutHash
	if old := a.Stores().In(m, from); isCorrect && v.Unproven && len(old) > 0 {
		isCorrect, err = a.haveSameData(ctx, m, old[0], l)
	}
	switch {
	case err != nil:
		return fmt.Errorf("the copy in the store %s could not be verified: %w", to, err)
	case v.Missing:
		return fmt.Errorf("%w: run glimpse store verify %s %s", errLostCopy, to, m.ID)
	//mutate:false cmd/glimpse/commands.TestMoveKeepsOldCopyUnlessNewOneIsCorrect
	case !isCorrect:
		return fmt.Errorf("the new copy is missing or has wrong data: run glimpse store verify %s %s", to, m.ID)
	}
	return nil
}

func (a *Admin) haveSameData(ctx context.Context, m image.Image, x, y image.Location) (bool, error) {
	var sums [2][]byte
	for i, l := range []image.Location{x, y} {
		r, err := a.Resolver.ResolveUncached(ctx, m, l)
		if err != nil {
			return false, err
		}
		h := sha256.New()
		if _, err := a.Reader.ReadAll(ctx, r, h); err != nil {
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
	//mutate:false TestMoveKeepsOldCopyIfNewOneWasReplaced
	if !slices.ContainsFunc(m.Locations, isVerified) {
		return false, errors.New("the new copy was removed or replaced meanwhile")
	}
	//mutate:false TestMoveNeedsReadOfRunningNode
	if move.doubt != nil {
		return false, move.doubt
	}
	if m.Status == image.Deactivated {
		return false, errors.New("the image is copied, but deactivated: reactivate it while you repeat the command")
	}
	old := a.Stores().In(m, move.from)
	for range old {
		err := a.withKept.Deleter.DeleteFromStore(registry.WithBulkDeletion(ctx), m, move.from)
		if image.KindOf(err) == image.Forbidden { // the text for users advises to delete the image
			return false, errNoOwnCopy
		} else if st := a.Stores().ByID(move.from); errors.Is(err, backends.ErrInUse) && st.Traits.Clones {
			return false, errHasClones
		} else if err != nil {
			return false, err
		}
	}
	owners, err := a.DB.Inventory.ObjectOwners(ctx, []string{m.ID})
	return err != nil || slices.ContainsFunc(owners.Uploads, func(up registry.ObjectUpload) bool {
		// A conversion to a raw disk leaves the former file in the old store for some days.
		return up.Pending && (up.Store == move.from || slices.ContainsFunc(old, up.Location().MayShareObject))
	}), nil
}
