package replicate

import (
	"context"
	"fmt"
	"net/http"
	"net/url"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// absence says why the source does not show the original of a marked copy, an orphan.
type absence int

const (
	exists      absence = iota
	deleted             // proven
	unseen              // the original is deleted, or the login has lost its access
	sourceEmpty         // the source shows no image at all, so it may have lost its database
	otherLogin          // another project has made the copy, perhaps to move its image
)

func (a absence) String() string {
	return [...]string{
		deleted: "original deleted", unseen: "original deleted or not visible", sourceEmpty: "original missing",
		otherLogin: "original missing; another project has made the copy",
	}[a]
}

// lookForOriginal asks for the original itself, because a list can miss an image.
func (r *Replicator) lookForOriginal(ctx context.Context, m mark) (imageapi.Record, absence, error) {
	source, err := r.From.ShowRecord(ctx, m.original)
	status := imageapi.StatusOf(err)
	//mutate:replace cmd/glimpse/commands.TestSyncDeletesNothingWithoutProof && status != http.StatusForbidden => && err == nil
	if status != http.StatusNotFound && status != http.StatusForbidden {
		return source, exists, err
	}
	//mutate:false cmd/glimpse/commands.TestSyncLeavesCopiesOfOtherLogins
	if m.login != m.digest(r.To.ProjectID) {
		return nil, otherLogin, nil
	}
	wouldSee := r.From.ProjectID != "" && m.owner == m.digest(r.From.ProjectID)
	if !wouldSee {
		if wouldSee, err = r.from.isAdmin(ctx); err != nil {
			return nil, exists, err
		}
	}
	//mutate:false cmd/glimpse/commands.TestSyncDeletesOnlyWhatTheLoginWouldSee
	if !wouldSee || status == http.StatusForbidden {
		return nil, unseen, nil
	}
	works, err := r.showsAnImage(ctx)
	//mutate:replace cmd/glimpse/commands.TestSyncDeletesNothingWithoutProof || !works => || !works && false
	if err != nil || !works {
		return nil, sourceEmpty, err
	}
	return nil, deleted, nil
}

// showsAnImage reports whether the source answers the request for another image. A proxy with a wrong route and a
// service with an empty database answer 404 for all images.
func (r *Replicator) showsAnImage(ctx context.Context) (bool, error) {
	for _, hidden := range []string{"false", "true"} {
		list, err := r.From.SampleRecords(ctx, url.Values{"visibility": {"all"}, "os_hidden": {hidden}, "limit": {"3"}})
		if err != nil {
			return false, err
		}
		for _, m := range list {
			if _, err := r.From.ShowRecord(ctx, m.Text("id")); imageapi.CodeOf(err) != imageapi.NotFound {
				return err == nil, err
			}
		}
	}
	return false, nil
}

// compareOrphan finds what must happen to an orphan.
func (r *Replicator) compareOrphan(c Comparison) Comparison {
	c.changes, c.tags = imageapi.Record{}, ownTags(c.Copy)
	//mutate:replace cmd/glimpse/commands.TestOnlySyncDeletesCopies r.Syncs && =>
	c.deletes = r.Syncs && (c.absence == deleted || c.absence == sourceEmpty) // removeOrphan asks for the proof again
	if c.absence == unseen && c.Copy.Text("visibility") != "private" {
		c.changes["visibility"] = "private"
	}
	if c.absence == unseen && r.Syncs && !swap.IsHidden(c.Copy) {
		c.changes["os_hidden"] = true
	}
	return c
}

// removeOrphan withdraws or deletes an orphan. It asks both clouds again, because the comparison may be hours old.
func (r *Replicator) removeOrphan(ctx context.Context, c Comparison) error {
	id := c.Copy.Text("id")
	copied, err := r.To.ShowRecord(ctx, id)
	if imageapi.StatusOf(err) == http.StatusNotFound && c.deletes {
		return nil // an answer was lost, or another run was faster
	}
	if err != nil {
		return err
	}
	m := readMark(copied)
	if !r.isMine(m) || r.isGivenAway(copied, m) {
		return errChanged
	}
	_, now, err := r.lookForOriginal(ctx, m)
	switch {
	case err != nil:
		return inCloud("source", err)
	//mutate:false cmd/glimpse/commands.TestSyncDeletesNothingWithoutProof
	case now == sourceEmpty:
		return imageapi.Errorf(imageapi.Failed, "not deleted, because the source shows no image at all. "+
			"If that is right, delete the image %s in the target with `glimpse image delete`", id)
	//mutate:false cmd/glimpse/commands.TestSyncDeletesNothingWithoutProof
	case now != c.absence:
		return errChanged
	}
	c.Copy = copied
	c = r.compareOrphan(c)
	if err := r.giveWay(ctx, &c); err != nil {
		return err
	}
	if !c.deletes {
		return r.change(ctx, c.Copy, c.changes)
	}
	if copied["protected"] == true && m.protected {
		if err := r.change(ctx, copied, imageapi.Record{"protected": false}); err != nil {
			return err
		}
	}
	if err := r.To.DeleteImage(ctx, id); err != nil {
		return fmt.Errorf("can't delete the copy: %w", err)
	}
	return nil
}

var errChanged = imageapi.Errorf(imageapi.Failed, "the original or its copy has changed during this run")
