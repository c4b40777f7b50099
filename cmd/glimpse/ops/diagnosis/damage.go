package diagnosis

import (
	"slices"

	"glimpse/proxy/services/auditing"
)

// damageProblems returns one problem for all damaged images.
func damageProblems(all []auditing.Damage) []Problem {
	if len(all) == 0 {
		return nil
	}
	var images, hosts []string
	for _, d := range all {
		images, hosts = append(images, d.ImageID), slices.Concat(hosts, d.Hosts)
	}
	p := Problem{
		Kind: ImagesDamaged, Cause: "image data in the stores is damaged or missing: " + listNames(images),
		Remedy: "do the actions that glimpse db check prints; the nodes notice the result after about 10 minutes",
	}
	if len(hosts) > 0 {
		p.Cause += "; guests may use this data on " + listNames(hosts)
	}
	return []Problem{p}
}
