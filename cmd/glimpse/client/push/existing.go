package push

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// fileTag returns the tag for images that were made from a file with this hash. Snapshots would inherit a property.
func fileTag(h image.FileHash) string { return "file-" + string(h) }

// listHashes returns the hashes that the service has found when the file of an image arrived.
func listHashes(m imageapi.Record) []image.FileHash {
	return slices.DeleteFunc([]image.FileHash{
		image.FileHash(m.Text(image.VerifiedHashProperty)), image.FileHash(m.Text(image.UploadedHashProperty)),
		image.FileHash(m.Text("os_hash_algo") + ":" + m.Text("os_hash_value")),
	}, func(h image.FileHash) bool { _, digits := h.Split(); return digits == "" })
}

// hasHash reports whether the service has found one of these hashes.
func hasHash(m imageapi.Record, hashes ...image.FileHash) bool {
	return slices.ContainsFunc(listHashes(m), func(h image.FileHash) bool { return slices.Contains(hashes, h) })
}

// findExisting returns the image of the user's project that has the name and makes a new image needless, or nil. The
// hashes in the record of an image with the archive itself don't count if the user wants the disk in it.
func (r *Request) findExisting(
	ctx context.Context, isUnpacked bool, hashes ...image.FileHash,
) (imageapi.Record, error) {
	if err := r.readBuilds(ctx); err != nil {
		return nil, err
	}
	isOfFile := func(m imageapi.Record) bool {
		hasTag := slices.ContainsFunc(hashes, func(h image.FileHash) bool {
			return slices.Contains(swap.Tags(m), fileTag(h))
		})
		isEmpty := m["size"] == 0.0 && !r.pointsToVolumes() // earlier versions have made such images
		return swap.HasData(m) && !isEmpty && (hasTag || !isUnpacked && hasHash(m, hashes...))
	}
	if !r.Replaces {
		same := r.builds.Select(isOfFile).Select(func(m imageapi.Record) bool { return !swap.IsUnfinished(m) })
		if m := same.Current(); m != nil {
			return m, nil
		}
		return same.Newest(), nil
	}
	// A replaced build does not count. So a file that the vendor offers again becomes the newest build.
	if m := r.builds.Current(); r.IfChanged && swap.IsActive(m) && isOfFile(m) {
		return m, nil
	}
	return r.findWithdrawn(isOfFile), nil
}

// findWithdrawn returns the withdrawn build of a file, or nil. The file is not withdrawn while the name selects it.
func (r *Request) findWithdrawn(isOfFile func(imageapi.Record) bool) imageapi.Record {
	if m := r.builds.Current(); swap.IsActive(m) && isOfFile(m) {
		return nil
	}
	//mutate:replace cmd/glimpse/commands.TestWithdrawnBuildStaysWithdrawn Withdrawn() => Withdrawn()[:0]
	return r.builds.Withdrawn().Select(isOfFile).Newest()
}

func (r *Request) name() string { return fmt.Sprint(r.Attributes["name"]) }

// readBuilds reads the images of the user's project that have the name of the new image.
func (r *Request) readBuilds(ctx context.Context) (err error) {
	if r.Replaces {
		defer func() { r.follows = r.builds.Newest() }()
	}
	if r.builds, err = swap.Read(ctx, r.Session, r.name()); err != nil || len(r.builds) == 0 {
		return err
	}
	if r.Session.IsAnonymous() && r.Attributes["owner"] == nil &&
		(!r.Replaces || len(r.builds.OwnedBy("")) == len(r.builds)) {
		return nil
	}
	if r.owner == nil {
		owner, err := r.findOwner(ctx)
		if err != nil {
			return err
		}
		r.owner = &owner
	}
	//mutate:delete TestUnchangedFileMakesNoSecondImage
	r.builds = r.builds.OwnedBy(*r.owner)
	return nil
}

// findOwner returns the project that a new image would belong to.
func (r *Request) findOwner(ctx context.Context) (string, error) {
	if owner, ok := r.Attributes["owner"].(string); ok {
		return owner, nil
	}
	if r.Session.ProjectID != "" {
		return r.Session.ProjectID, nil
	}
	// With only a token, nothing but a new image shows its project.
	probe := Config{Session: r.Session, Attributes: map[string]any{"os_hidden": true}}
	m, err := probe.createImage(ctx)
	if err != nil {
		return "", err
	}
	record, err := r.Session.ShowRecord(ctx, m.ID)
	return record.Text("owner"), errors.Join(err, probe.deleteImage(ctx, m.ID))
}

// findChanges returns the properties, tags and minimums that an image lacks. It leaves out the attributes that describe
// the data or decide about access.
func findChanges(wanted, m imageapi.Record) imageapi.Record {
	changes := imageapi.Record{}
	for name, v := range wanted {
		switch name {
		case "id", "name", "owner", "disk_format", "container_format", image.ExpectedHashProperty, "visibility", "os_hidden":
		case "tags":
			has := swap.Tags(m)
			missing := slices.DeleteFunc(swap.Tags(wanted), func(tag string) bool { return slices.Contains(has, tag) })
			if len(missing) > 0 {
				changes[name] = slices.Compact(slices.Sorted(slices.Values(append(has, missing...))))
			}
		default:
			if n, isNumber := v.(int); isNumber {
				v = float64(n)
			}
			if m[name] != v {
				changes[name] = wanted[name]
			}
		}
	}
	return changes
}

// keepExisting ends a push whose file has an image already.
func (r *Request) keepExisting(ctx context.Context, m imageapi.Record) error {
	id := m.Text("id")
	if r.Replaces {
		r.updateMarks(ctx)
		if err := r.hideReplaced(ctx, nil); err != nil {
			return err
		}
	}
	wantsHidden := r.asked["os_hidden"] == true
	if slices.Contains(r.builds.Withdrawn().IDs(), id) && !(wantsHidden && swap.IsActive(m)) {
		return r.reportWithdrawn(m)
	}
	if wantsHidden && !swap.IsHidden(m) {
		r.addWarning("somebody has shown the image %s, so it stays visible", id)
	}
	changes := findChanges(r.asked, m)
	loss, err := r.narrowAccess(ctx, m, changes)
	if err == nil && len(changes) > 0 && !r.DryRun {
		if err = imageapi.Retry(ctx, func() error { return r.Session.UpdateImage(ctx, m, changes) }); err != nil {
			err = fmt.Errorf("the image %s has this file, but other attributes: %w", id, err)
		}
	}
	if err != nil {
		return err
	}
	r.report.ID, r.report.Outcome, r.report.Changed = id, Unchanged, slices.Sorted(maps.Keys(changes))
	if len(changes) > 0 {
		r.report.Outcome = Changed
	}
	if loss != "" {
		r.addWarning("%s lose the image %s", loss, id)
	}
	return nil
}

// narrowAccess adds a narrower visibility to the changes, and names who loses the image. It refuses wider access,
// because somebody may have taken that access away.
func (r *Request) narrowAccess(ctx context.Context, m, changes imageapi.Record) (loss string, err error) {
	visibility := r.asked.Text("visibility")
	isOther := visibility != "" && visibility != m.Text("visibility")
	access := swap.Access{Visibility: m.Text("visibility")}
	if isOther || len(r.Members) > 0 {
		if access, err = r.readAccess(ctx, m); err != nil {
			return "", err
		}
	}
	var wider []string
	if swap.IsWider(visibility, access.Visibility) {
		wider = append(wider, fmt.Sprintf("is %s and not %s", access.Visibility, visibility))
	}
	if missing := slices.DeleteFunc(slices.Clone(r.Members), access.Has); len(missing) > 0 {
		wider = append(wider, "lacks the members "+strings.Join(missing, ", "))
	}
	if r.asked["os_hidden"] == false && swap.IsHidden(m) {
		wider = append(wider, "is hidden")
	}
	//mutate:false cmd/glimpse/commands.TestUnchangedFileNeverWidensAccess
	if len(wider) > 0 {
		return "", imageapi.Errorf(imageapi.Failed, "the image %s has this file, but it %s. An unchanged file never widens "+
			"access, because somebody may have taken the access away. "+
			"Change the image with `openstack image`, or change the flags",
			m.Text("id"), strings.Join(wider, ", and it "))
	}
	if !isOther {
		return "", nil
	}
	changes["visibility"] = visibility
	return access.DescribeLoss(swap.Access{Visibility: visibility}), nil
}

// reportWithdrawn fails if the name should select an image, and selects none.
func (r *Request) reportWithdrawn(m imageapi.Record) error {
	r.report.ID, r.report.Outcome = m.Text("id"), Withdrawn
	how, undo := "hidden", "--unhidden"
	if !swap.IsActive(m) {
		how, undo = "deactivated", "--activate --unhidden"
	}
	r.addWarning("this file stays withdrawn, because somebody has %s its image. To release it: openstack image set %s %s",
		how, undo, m.Text("id"))
	if r.Replaces && r.report.Current == "" {
		return imageapi.Errorf(imageapi.Failed, "the name %q selects no active image. "+
			"Show an earlier build with `openstack image set --unhidden ID`, or push another file", r.name())
	}
	return nil
}
