package replicate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// Comparison is the result of the comparison of an image with its copy.
type Comparison struct {
	Source imageapi.Record // nil if the source does not show the original
	Copy   imageapi.Record // nil if the target has none

	isUnselected bool    // only the copy is selected, so its access never widens
	isNew        bool    // this run has created the copy
	absence      absence // why Source is nil
	findings
}

// findings contains the differences between an image and its copy.
type findings struct {
	inVolumes              bool // the data is in Cinder, and the user has not accepted that
	noData, otherData      bool
	changes                imageapi.Record // attributes except tags
	tags                   []string        // those of users, as the copy must have them
	mark                   mark
	members                memberChanges
	deactivate, reactivate bool
	deletes                bool     // the copy
	extras                 []string // describes what only the copy has, and keeps
	wrongOrder             string   // describes it
}

// ID returns the id of the original.
func (c Comparison) ID() string {
	if c.Source != nil {
		return c.Source.Text("id")
	}
	return cmp.Or(readMark(c.Copy).original, c.Copy.Text("id"))
}

// Name returns the name of the original, or else that of the copy.
func (c Comparison) Name() string { return c.record().Text("name") }

// Size returns the size of the original, or else that of the copy.
func (c Comparison) Size() int64 { return c.record().Size() }

func (c Comparison) record() imageapi.Record {
	if c.Source != nil {
		return c.Source
	}
	return c.Copy
}

// NeedsData reports whether the data must be copied.
func (c Comparison) NeedsData() bool { return c.Source != nil && (c.Copy == nil || c.noData) }

// Deletes reports whether Copy deletes the copy.
func (c Comparison) Deletes() bool { return c.deletes }

// Work describes the differences that Copy removes, or fails on. It is "" if there are none.
func (c Comparison) Work() string {
	switch {
	case c.Source == nil && !c.deletes && len(c.changes) == 0:
		return ""
	case c.Source == nil:
		return c.absence.String()
	case c.inVolumes:
		return "data in Cinder"
	case c.Copy == nil:
		return "missing"
	case c.otherData:
		return "other data"
	case c.noData:
		return "data missing"
	}
	var list, removed []string
	for _, name := range slices.Sorted(maps.Keys(c.changes)) {
		if c.changes[name] == (imageapi.Removed{}) {
			removed = append(removed, name)
		} else {
			list = append(list, name)
		}
	}
	if !hasSameElements(c.tags, ownTags(c.Copy)) {
		list = append(list, "tags")
	}
	slices.Sort(list)
	if len(c.members.add)+len(c.members.remove) > 0 {
		list = append(list, "members")
	}
	if c.deactivate || c.reactivate {
		list = append(list, "status")
	}
	return joinParts(strings.Join(list, ", "), describeExtras(removed))
}

// Difference is Work with the differences that stay. It is "" only if the image and its copy are equal.
func (c Comparison) Difference() string {
	if c.Source == nil {
		return c.absence.String()
	}
	return joinParts(c.Work(), describeExtras(c.extras), c.wrongOrder)
}

func describeExtras(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return "only in the copy: " + strings.Join(list, ", ")
}

func joinParts(parts ...string) string {
	return strings.Join(keep(parts, func(text string) bool { return text != "" }), "; ")
}

// Warnings describes what Copy can't put right, although the image does not fail.
func (c Comparison) Warnings() (list []string) {
	if c.absence == unseen {
		return []string{"the login does not see the original, which may still exist. Only its owner can use the copy"}
	}
	if c.members.isUnproven {
		list = append(list, "no member is removed, because only the owner and admins see all members of the original")
	}
	if c.wrongOrder != "" {
		list = append(list, c.wrongOrder+". Programs that choose the newest image get different builds in the two clouds")
	}
	return append(list, c.describeDependencies()...)
}

// compare replaces the findings of c.
func (r *Replicator) compare(ctx context.Context, c Comparison) (_ Comparison, err error) {
	c.findings = findings{}
	if c.Source == nil {
		return r.compareOrphan(c), nil
	}
	c.inVolumes = !r.AcceptsVolumes && imageapi.IsInVolumes(c.Source.Size(), c.Source.Text(image.VolumesProperty))
	if c.Copy == nil {
		return c, nil
	}
	c.noData = !swap.HasData(c.Copy)
	c.otherData = !c.noData && !isCopyOfData(c.Source, c.Copy)
	c.deactivate = c.Source.Text("status") == "deactivated" && c.Copy.Text("status") == "active"
	c.reactivate = c.Source.Text("status") == "active" && c.Copy.Text("status") == "deactivated" && !c.isUnselected
	c.mark = r.wantedMark(c.Source, c.Copy)
	// A copy without a mark shows the former visibility of its original, unless Config.Visibility has changed it.
	showsOriginal := r.Visibility == "" || r.Visibility == r.Selection.Visibility
	if c.isUnselected && readMark(c.Copy).original == "" && showsOriginal {
		c.mark.visibility = wider(c.mark.visibility, c.Copy.Text("visibility"))
	}
	r.compareAttributes(&c)
	return c, r.compareMembers(ctx, &c)
}

// after returns the value that an attribute of the copy has after the changes.
func (c Comparison) after(name string) any {
	if v, ok := c.changes[name]; ok {
		return v
	}
	return c.Copy[name]
}

// patch returns the changes together with the tags and the mark.
func (c Comparison) patch() imageapi.Record {
	p, old := imageapi.Record{}, swap.Tags(c.Copy)
	maps.Copy(p, c.changes)
	others := without(old, ownTags(c.Copy))
	if c.mark.original != "" {
		others = append(keep(others, swap.IsMark), c.mark.tags()...)
	}
	if tags := append(append([]string{}, c.tags...), others...); !hasSameElements(tags, old) {
		p["tags"] = tags
	}
	return p
}

// without returns a new list with the elements of a that b lacks.
func without[T comparable](a, b []T) []T {
	return keep(a, func(v T) bool { return !slices.Contains(b, v) })
}

func hasSameElements(a, b []string) bool { return len(without(a, b))+len(without(b, a)) == 0 }
