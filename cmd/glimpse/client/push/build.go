package push

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// errDryRun ends a dry run where the push would create its image.
var errDryRun = errors.New("dry run")

// prepareBuild makes the new image a hidden, unfinished build. The image gets its visibility at once, so that the
// service refuses a forbidden one before the upload.
func (r *Request) prepareBuild(ctx context.Context) error {
	if err := r.readBuilds(ctx); err != nil {
		return err
	}
	//mutate:replace cmd/glimpse/commands.TestBuildIsHiddenUntilItIsChecked true => false
	r.Attributes["os_hidden"] = true
	r.Attributes["tags"] = append(swap.Tags(r.Attributes), swap.UnfinishedTag)
	if before := r.builds.Current(); before != nil && r.asked["visibility"] == nil {
		r.Attributes["visibility"] = before["visibility"]
	}
	return nil
}

// createOrResume calls run, unless a killed job has left an image with the same data. The caller checks both in the
// same way. hashData returns the hash of the data, and is nil if the hash is unknown.
func (r *Request) createOrResume(
	ctx context.Context, run func(context.Context) (imageapi.Image, string, error),
	hashData func() (image.FileHash, error),
) (m imageapi.Image, proof string, err error) {
	if err := r.checkMembers(imageapi.Record(r.Attributes).Text("visibility")); err != nil {
		return m, "", err
	}
	if r.DryRun {
		return m, "", errDryRun
	}
	if !r.Replaces {
		return run(ctx)
	}
	if leftovers := r.builds.Select(r.mayResume); len(leftovers) > 0 && hashData != nil {
		h, err := hashData()
		if err != nil {
			return m, "", err
		}
		//mutate:replace cmd/glimpse/commands.TestLeftoverIsShownOnlyAfterItsChecks hasHash(m, h) => h != ""
		if found := leftovers.Select(func(m imageapi.Record) bool { return hasHash(m, h) }).Newest(); found != nil {
			r.resumed = found.Text("id")
			m, err = r.Session.ShowImage(ctx, r.resumed)
			return m, "", err
		}
	}
	if _, ok := swap.NewIDAfter(r.follows); !ok || r.Attributes["id"] != nil {
		if err := swap.AwaitLaterSecond(ctx, r.Session, r.follows); err != nil {
			return m, "", err
		}
	}
	m, proof, err = run(ctx)
	if m.ID == "" && imageapi.StatusOf(err) == http.StatusRequestEntityTooLarge && strings.Contains(err.Error(), "tags") {
		// Without the mark, the leftover of a killed job counts as withdrawn, which publishes nothing.
		r.Attributes["tags"] = slices.DeleteFunc(swap.Tags(r.Attributes), swap.IsMark)
		m, proof, err = run(ctx)
	}
	if m.ID == "" && imageapi.StatusOf(err) == http.StatusForbidden && r.asked["visibility"] == nil &&
		swap.IsWider(imageapi.Record(r.Attributes).Text("visibility"), "shared") {
		err = fmt.Errorf("%w; the new image must be %s like the one that it replaces, unless --visibility is given",
			err, r.Attributes["visibility"])
	}
	return m, proof, err
}

// mayResume reports whether a build is one that this push could have created, if its data is the same.
func (r *Request) mayResume(m imageapi.Record) bool {
	wanted, stores := imageapi.Record(r.Attributes), strings.Split(m.Text("stores"), ",")
	lacksStore := slices.ContainsFunc(append(slices.Clip(r.Stores), r.Store), func(store string) bool {
		return store != "" && !slices.Contains(stores, store)
	})
	isConverted := m.Text("disk_format") == "raw" && m[image.UploadedHashProperty] != nil
	hasFormats := (m["disk_format"] == wanted["disk_format"] || isConverted) &&
		m["container_format"] == wanted["container_format"]
	return swap.IsUnfinished(m) && swap.IsActive(m) && m[image.MisnamedProperty] == nil &&
		swap.Compare(m, r.builds.Current()) > 0 && (wanted["id"] == nil || wanted["id"] == m["id"]) &&
		hasFormats && !lacksStore && len(findChanges(wanted, m)) == 0
}

func (c Config) hasMark() bool { return slices.Contains(swap.Tags(c.Attributes), swap.UnfinishedTag) }

// isFinishedByAnother reports whether an overlapping job has checked the build and has made it its own.
func (c Config) isFinishedByAnother(ctx context.Context, id string) bool {
	if !c.hasMark() {
		return false
	}
	m, err := c.Session.ShowRecord(ctx, id)
	return err == nil && swap.HasData(m) && !swap.IsUnfinished(m)
}

// finishBuild makes the name select a new image that has passed all checks, unless a newer build is visible.
func (r *Request) finishBuild(ctx context.Context, id string) error {
	var m imageapi.Record
	err := imageapi.Retry(ctx, func() (err error) { m, err = r.Session.ShowRecord(ctx, id); return err })
	known := r.builds.IDs()
	if err == nil {
		r.owner = new(m.Text("owner"))
		err = r.readBuilds(ctx) // the upload may have lasted for hours
	}
	if err != nil {
		return explainHidden(err, id)
	}
	if fresh := r.builds.Select(func(b imageapi.Record) bool { return b["id"] == id }).Newest(); fresh != nil {
		m = fresh
	}
	isOurs := swap.IsUnfinished(m) || !r.hasMark()
	if isOurs && swap.IsActive(m) {
		r.builds = r.builds.Select(func(b imageapi.Record) bool { return b["id"] != id })
	}
	bad := r.findWithdrawn(func(b imageapi.Record) bool { return m.Size() > 0 && hasHash(b, listHashes(m)...) })
	//mutate:false cmd/glimpse/commands.TestWithdrawnBuildStaysWithdrawn
	if bad != nil {
		if bad["id"] != id {
			if err := r.deleteImage(ctx, id); err != nil {
				return explainRemains(imageapi.Errorf(imageapi.Failed, "the file is withdrawn"), id, err)
			}
		}
		return r.keepExisting(ctx, bad)
	}
	before := r.builds.Current()
	isLate := swap.IsActive(before) && swap.Compare(before, m) > 0
	if isLate && slices.Contains(known, before.Text("id")) {
		return explainHidden(imageapi.Errorf(imageapi.Failed, "the earlier image %s has the later creation time %s; "+
			"check the clocks of the service", before["id"], before["created_at"]), id)
	}
	r.updateMarks(ctx)
	if isOurs {
		if err := r.showBuild(ctx, m, isLate); err != nil {
			return explainHidden(err, id)
		}
	}
	r.report.ID, r.report.Outcome = id, New
	if err := r.hideReplaced(ctx, nil); err != nil {
		return err
	}
	if r.report.Current != id {
		r.addWarning("the name does not select the new image %s, because another job or a person has replaced it", id)
	}
	return nil
}

func explainHidden(cause error, id string) error {
	return fmt.Errorf("%w. The image %s is complete, but may still be hidden; run the command again", cause, id)
}

// showBuild gives a build its access, and shows it. A late build stays hidden, and is ready for a rollback.
func (r *Request) showBuild(ctx context.Context, m imageapi.Record, isLate bool) error {
	access, err := r.planAccess(ctx)
	if err == nil {
		err = r.grantAccess(ctx, m, access)
	}
	switch {
	case err != nil:
		return err
	case isLate:
		return swap.Unmark(ctx, r.Session, m)
	}
	return swap.Show(ctx, r.Session, m, nil)
}

// planBuild fills the report of a dry run that would create an image.
func (r *Request) planBuild(ctx context.Context) error {
	r.report.Outcome = New
	if !r.Replaces {
		return nil
	}
	access, err := r.planAccess(ctx)
	if err != nil {
		return err
	}
	return r.hideReplaced(ctx, &access)
}

// updateMarks does not fail, because a full quota of tags must not stop a new build.
func (r *Request) updateMarks(ctx context.Context) {
	if r.DryRun {
		return
	}
	if err := r.builds.UpdateMarks(ctx, r.Session); err != nil {
		r.addWarning("can't change the tag %s, so deactivate each withdrawn image: %v", swap.WithdrawnTag, err)
	}
}

// hideReplaced ends the swap, also that of a killed job. planned is the access of the image that a dry run would
// create.
func (r *Request) hideReplaced(ctx context.Context, planned *swap.Access) (err error) {
	var hidden, visible swap.Builds
	switch {
	case planned != nil:
		hidden = r.builds.Select(func(m imageapi.Record) bool { return !swap.IsHidden(m) })
	case r.DryRun:
		hidden, visible = r.builds.FindReplaced(swap.Supersedes)
	default:
		var owner string
		if r.owner != nil {
			owner = *r.owner
		}
		hidden, visible, err = swap.HideReplaced(ctx, r.Session, r.name(), owner, swap.Supersedes)
	}
	r.report.Hidden = hidden.IDs()
	if err != nil {
		return err
	}
	current := visible.Current()
	if swap.IsActive(current) {
		r.report.Current = current.Text("id")
	}
	r.reportLosses(ctx, hidden, current, planned)
	for _, m := range visible.Select(func(m imageapi.Record) bool { return !swap.HasData(m) }) {
		r.addWarning("the image %s has the same name and no data; unless an upload runs, delete it", m["id"])
	}
	for _, m := range r.builds.Select(swap.IsUnfinished) {
		r.addNote("the hidden image %s is unfinished; unless its job still runs, delete it", m["id"])
	}
	return nil
}
