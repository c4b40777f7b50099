package origin

import (
	"cmp"
	"math"
	"slices"

	"glimpse/registry/image"
)

// RawRule selects the images that become raw disks in a store. An image must meet all conditions that are set.
type RawRule struct {
	MaxSize      int64    // of the disk in bytes
	Owners       []string // ids of projects
	Visibilities []string
	Tags         []string // the image needs one of them
}

// Selects reports whether an image meets the conditions. It ignores MaxSize, because only the data shows the size.
func (r RawRule) Selects(m image.Image) bool {
	return (len(r.Owners) == 0 || slices.ContainsFunc(r.Owners, m.OwnedBy)) &&
		(len(r.Visibilities) == 0 || slices.Contains(r.Visibilities, string(m.Visibility))) &&
		(len(r.Tags) == 0 || slices.ContainsFunc(r.Tags, func(tag string) bool { return slices.Contains(m.Tags, tag) }))
}

// SizeLimit returns the size of the largest disk.
func (r RawRule) SizeLimit() int64 { return cmp.Or(r.MaxSize, math.MaxInt64) }
