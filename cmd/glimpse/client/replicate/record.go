package replicate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// create creates the copy of an image without data. isNew is false if the target has got the image in the meantime.
func (r *Replicator) create(ctx context.Context, source imageapi.Record) (_ imageapi.Record, isNew bool, _ error) {
	attributes := r.firstAttributes(source)
	for _, id := range possibleIDs(source.Text("id")) {
		attributes["id"] = id
		copied, err := r.To.CreateRecord(ctx, attributes)
		if isNew = err == nil; imageapi.IsConflict(err) {
			copied, err = r.To.ShowRecord(ctx, id) // finds the image of a lost response, or of another run
			if imageapi.CodeOf(err) == imageapi.NotFound && r.NewIDs {
				continue
			}
			if imageapi.CodeOf(err) == imageapi.NotFound {
				err = imageapi.Errorf(imageapi.Failed, "the target refuses the id: an image with this id was deleted "+
					"there, or belongs to another project; --new-ids copies the image with a new id")
			}
		}
		if err != nil {
			delete(attributes, "visibility")
			return nil, false, r.adviseOnRefusal(ctx, err, attributes)
		}
		r.setIDInTarget(source.Text("id"), id)
		return copied, isNew, nil
	}
	return nil, false, imageapi.Errorf(imageapi.Failed,
		"the target refuses the id and %d new ids: the copies were deleted there", maxNewIDs)
}

// adviseOnRefusal names the flags that avoid the attributes which the target may have refused.
func (r *Replicator) adviseOnRefusal(ctx context.Context, err error, attributes imageapi.Record) error {
	if imageapi.CodeOf(err) != imageapi.NotAllowed {
		return err
	}
	if owner := attributes.Text("owner"); r.Owner == "" && owner != "" && owner != r.To.ProjectID {
		if isAdmin, _ := r.to.isAdmin(ctx); !isAdmin { // after an error, the advice is only less exact
			err = fmt.Errorf("%w; --to-project sets another owner", err)
		}
	}
	if isNarrower("shared", attributes.Text("visibility")) {
		err = fmt.Errorf("%w; --to-visibility sets another visibility", err)
	}
	if len(listProperties(attributes)) > 0 {
		err = fmt.Errorf("%w; --local-property leaves out a property that the target protects", err)
	}
	return err
}

// change sets attributes of a copy.
func (r *Replicator) change(ctx context.Context, copied, changes imageapi.Record) error {
	if len(changes) == 0 {
		return nil
	}
	return r.explainChange(ctx, r.To.UpdateImage(ctx, copied, changes), changes)
}

func (r *Replicator) explainChange(ctx context.Context, err error, changes imageapi.Record) error {
	if err == nil {
		return nil
	}
	names := strings.Join(slices.Sorted(maps.Keys(changes)), ", ")
	return fmt.Errorf("can't change %s: %w", names, r.adviseOnRefusal(ctx, err, changes))
}

// withdraw makes only those changes that take access away.
func (r *Replicator) withdraw(ctx context.Context, c Comparison) error {
	if c.Copy == nil || c.noData || c.otherData || c.Source != nil && r.isForeign(c) {
		return nil
	}
	if err := r.removeAccess(ctx, c); err != nil {
		return err
	}
	if v := c.changes.Text("visibility"); v != "" && isNarrower(v, c.Copy.Text("visibility")) {
		c.changes, c.tags = imageapi.Record{"visibility": v}, ownTags(c.Copy)
		c.mark.members = readMark(c.Copy).members
		return r.change(ctx, c.Copy, c.patch()) // the mark keeps the copy in the selection
	}
	return nil
}

func (r *Replicator) removeAccess(ctx context.Context, c Comparison) error {
	//mutate:false cmd/glimpse/commands.TestReplicateCopiesOnlyWhatItsFlagsName
	if c.deactivate {
		if err := r.To.DeactivateImage(ctx, c.Copy.Text("id")); err != nil {
			return err
		}
	}
	return r.removeMembers(ctx, c.Copy.Text("id"), c.members.remove)
}

// renewMark marks a copy that needs no other change. The copy is right even if the target refuses the mark.
func (r *Replicator) renewMark(ctx context.Context, c Comparison) error {
	err := retry(ctx, func() error { return r.change(ctx, c.Copy, c.patch()) })
	switch imageapi.CodeOf(err) {
	case imageapi.Failed:
		r.warn(c.Source, "can't mark the image as a copy: "+err.Error())
		return nil
	case imageapi.NotAllowed: // another login keeps this copy
		return nil
	}
	return err
}

// updateCopy changes attributes, members and status of a copy with correct data. It reads the original again, so that a
// long run does not publish what somebody has withdrawn in the meantime.
func (r *Replicator) updateCopy(ctx context.Context, c Comparison) error {
	source, err := r.From.ShowRecord(ctx, c.ID())
	if err != nil {
		return inCloud("source", err)
	}
	c.isUnselected = c.isUnselected || r.Selection.matches(c.Source) && !r.Selection.matches(source)
	if swap.IsHidden(source) && isOffered(c.Source) && isOffered(c.Copy) {
		source["os_hidden"] = false // this run does not know the successor, so the next run hides the copy
	}
	//mutate:delete cmd/glimpse/commands.TestCopyPublishesNothingThatWasWithdrawnDuringTheRun
	c.Source = source
	if c, err = r.compare(ctx, c); err != nil {
		return err
	}
	if r.isForeign(c) {
		return errChanged
	}
	if c.members.isUnlisted { // a service lists members only while the image is shared
		if c, err = r.shareCopy(ctx, c); err != nil {
			return err
		}
	}
	if err := r.removeAccess(ctx, c); err != nil { // before other projects can see the image
		return err
	}
	if err := r.giveWay(ctx, &c); err != nil {
		return err
	}
	patch, shows := c.patch(), c.changes["os_hidden"] == false
	if !shows || c.reactivate || len(c.members.add) > 0 {
		if shows {
			delete(patch, "os_hidden")
		}
		if err := r.change(ctx, c.Copy, patch); err != nil { // the mark names a new member before it is added
			return err
		}
		if err := r.grantAccess(ctx, c); err != nil || !shows {
			return err
		}
		c.Copy = maps.Clone(c.Copy)
		maps.Copy(c.Copy, patch)
		patch = imageapi.Record{"os_hidden": false}
	}
	return r.explainChange(ctx, swap.Show(ctx, r.To, c.Copy, patch), patch)
}

// shareCopy makes a copy shared, and compares it again.
func (r *Replicator) shareCopy(ctx context.Context, c Comparison) (_ Comparison, err error) {
	c.changes, c.tags = imageapi.Record{"visibility": "shared"}, ownTags(c.Copy)
	if err := r.change(ctx, c.Copy, c.patch()); err != nil {
		return c, err
	}
	if c.Copy, err = r.To.ShowRecord(ctx, c.Copy.Text("id")); err != nil {
		return c, err
	}
	return r.compare(ctx, c)
}

// grantAccess must follow the changes, which may hide the image from other projects.
func (r *Replicator) grantAccess(ctx context.Context, c Comparison) error {
	if c.reactivate {
		if err := r.To.ReactivateImage(ctx, c.Copy.Text("id")); err != nil {
			return err
		}
	}
	return r.addMembers(ctx, c)
}
