package swap

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"
)

// The marks are tags, because snapshots would inherit a property. A mark counts only while its build is hidden.
const (
	// UnfinishedTag is on a build from its creation until the request that shows it.
	UnfinishedTag = "glimpse-unfinished"
	// WithdrawnTag keeps a build withdrawn after a newer one has become visible.
	WithdrawnTag = "glimpse-withdrawn"
)

// IsMark reports whether this package sets and removes a tag.
func IsMark(tag string) bool { return tag == UnfinishedTag || tag == WithdrawnTag }

// Tags returns a copy of the tags in a record of the service, or in attributes for a request. It is never nil.
func Tags(m imageapi.Record) []string {
	own, _ := m["tags"].([]string)
	tags := append([]string{}, own...)
	decoded, _ := m["tags"].([]any)
	for _, tag := range decoded {
		tags = append(tags, fmt.Sprint(tag))
	}
	return tags
}

// IsHidden reports whether lists leave the image out.
func IsHidden(m imageapi.Record) bool { return m["os_hidden"] == true }

// IsActive reports whether users can download the image.
func IsActive(m imageapi.Record) bool { return m.Text("status") == "active" }

// HasData reports whether the upload of the image has ended.
func HasData(m imageapi.Record) bool { return IsActive(m) || m.Text("status") == "deactivated" }

// IsUnfinished reports whether a build was never shown. It may be active, but its checks may be missing.
func IsUnfinished(m imageapi.Record) bool {
	return IsHidden(m) && (slices.Contains(Tags(m), UnfinishedTag) || m[image.MisnamedProperty] != nil)
}

// Builds are images with one name, the oldest first.
type Builds []imageapi.Record

const maxReads = 5

// Read returns the images of all projects with exactly this name.
func Read(ctx context.Context, s *imageapi.Session, name string) (Builds, error) {
	// No request lists hidden and visible images together. After a swap between two requests, a build would be missing,
	// or would seem withdrawn.
	visible, err := list(ctx, s, name, false)
	for reads := 0; err == nil && reads < maxReads; reads++ {
		var hidden Builds
		before := visible
		if hidden, err = list(ctx, s, name, true); err == nil {
			visible, err = list(ctx, s, name, false)
		}
		//mutate:replace TestSwapDuringReadWithdrawsNothing visible.IDs() => before.IDs()
		if err == nil && slices.Equal(before.IDs(), visible.IDs()) {
			return slices.SortedFunc(slices.Values(append(hidden, visible...)), Compare), nil
		}
	}
	if err == nil {
		err = imageapi.Errorf(imageapi.Unreachable, "other jobs keep changing the images with the name %q", name)
	}
	return nil, err
}

// Select returns the builds for which keep is true.
func (b Builds) Select(keep func(imageapi.Record) bool) Builds {
	return slices.DeleteFunc(slices.Clone(b), func(m imageapi.Record) bool { return !keep(m) })
}

// OwnedBy returns the builds of a project. Every other project can offer an image with the same name and tags.
func (b Builds) OwnedBy(owner string) Builds {
	//mutate:replace cmd/glimpse/commands.TestNameMeansCurrentFileAfterHideOthers m.Text("owner") == owner => true
	return b.Select(func(m imageapi.Record) bool { return m.Text("owner") == owner })
}

// IDs returns the ids of the builds.
func (b Builds) IDs() (ids []string) {
	for _, m := range b {
		ids = append(ids, m.Text("id"))
	}
	return ids
}

// Newest returns nil if there is no build.
func (b Builds) Newest() imageapi.Record {
	if len(b) == 0 {
		return nil
	}
	return b[len(b)-1]
}

// Current returns the build that the name selects after a swap: the newest visible one that is active, or else the
// newest visible one that is deactivated, or else nil.
func (b Builds) Current() imageapi.Record {
	visible := b.Select(func(m imageapi.Record) bool { return !IsHidden(m) && HasData(m) })
	if m := visible.Select(IsActive).Newest(); m != nil {
		return m
	}
	return visible.Newest()
}

// FindReplaced divides the visible builds into those that HideReplaced would hide, and the others.
func (b Builds) FindReplaced(replaces func(by, old imageapi.Record) bool) (replaced, others Builds) {
	visible := b.Select(func(m imageapi.Record) bool { return !IsHidden(m) })
	for _, old := range visible {
		if slices.ContainsFunc(visible, func(by imageapi.Record) bool {
			//mutate:replace TestOnlyActiveBuildReplacesOthers IsActive(by) && =>
			return IsActive(by) && by.Text("id") != old.Text("id") && replaces(by, old)
		}) {
			replaced = append(replaced, old)
		} else {
			others = append(others, old)
		}
	}
	return replaced, others
}

// Withdrawn returns the builds that a person has deactivated or hidden. If no build is visible, a person has hidden the
// newest one.
func (b Builds) Withdrawn() Builds {
	shown := b.Select(func(m imageapi.Record) bool { return HasData(m) && !IsUnfinished(m) })
	limit := b.Current()
	if limit == nil {
		limit = shown.Newest()
	}
	return b.Select(func(m imageapi.Record) bool {
		if !IsActive(m) || !IsHidden(m) || IsUnfinished(m) {
			return m.Text("status") == "deactivated"
		}
		return Compare(m, limit) >= 0 || slices.Contains(Tags(m), WithdrawnTag)
	})
}

// UpdateMarks gives WithdrawnTag to the hidden builds that are withdrawn, and removes the marks of the builds that a
// person has shown.
func (b Builds) UpdateMarks(ctx context.Context, s *imageapi.Session) (err error) {
	for _, m := range b.Withdrawn().Select(IsHidden).Select(IsActive) {
		if !slices.Contains(Tags(m), WithdrawnTag) {
			marked := imageapi.Record{"tags": append(Tags(m), WithdrawnTag)}
			err = errors.Join(err, imageapi.Retry(ctx, func() error { return s.UpdateImage(ctx, m, marked) }))
		}
	}
	// HideReplaced unmarks the others. Glance writes whole records, so a change here could undo another job's hiding.
	if m := b.Current(); m != nil && slices.Contains(Tags(m), WithdrawnTag) {
		err = errors.Join(err, Unmark(ctx, s, m))
	}
	return err
}
