package caching

import (
	"slices"

	"glimpse/registry/image"
)

// Rule selects images that a node reads into the cache before a client needs them.
type Rule struct {
	image.Rule
	Zones []string // zones with caches that get the image; empty: the zone of any node
}

// WarmZones returns the zones whose caches must have an image because of the rules. "" stands for
// the zone of any node.
func WarmZones(rules []Rule, m image.Image) (zones []string) {
	for _, r := range rules {
		switch {
		case !r.Matches(m):
		case len(r.Zones) == 0:
			zones = append(zones, "")
		default:
			zones = append(zones, r.Zones...)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}
