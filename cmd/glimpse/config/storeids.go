package config

import (
	"fmt"
	"slices"
	"strings"
)

// DescribeConfusedStores returns a warning for each store in cloned whose id is a part of another id in all. Nova searches the id of
// its store in the text of an image's stores.
func DescribeConfusedStores(cloned, all []string) (warnings []string) {
	for _, id := range cloned {
		for _, other := range all {
			if other != id && strings.Contains(other, id) {
				warnings = append(warnings, fmt.Sprintf("Nova takes a copy in the store %.64q for one in %.64q, and then can't clone: "+
					"choose ids that are no part of each other", other, id))
			}
		}
	}
	slices.Sort(warnings)
	return warnings
}
