package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// maxGroups limits the different values in a sentence.
const maxGroups = 4

// remedies replace the usual remedy of a setting that differs.
var remedies = map[string]string{
	"auth.policy_file":              "copy the same policy files to all nodes, also those in auth.policy_dirs",
	"auth.property_protection_file": "give all nodes the same file and the same auth.property_protection_rule_format",
	"api.image_schema_file":         "give all nodes the same file, and restart the changed nodes",
	"api.metadata_encryption_key":   "set the key of your Glance on all nodes, and restart the changed nodes",
	"links.keys":                    "set the same keys on all nodes, and reload the nodes; docs/links.md shows how to replace a key",
	"links.swift_keys":              "set Ironic's key on all nodes, and reload the nodes",
}

// agrees reports whether two nodes with these settings behave alike. While keys are rotated, two nodes agree if each accepts the
// signing key of the other.
func (s Setting) agrees(o Setting) bool {
	switch {
	case len(s.Accepts) == 0 || len(o.Accepts) == 0:
		return len(s.Accepts) == len(o.Accepts) && s.Value == o.Value && maps.Equal(s.Parts, o.Parts)
	case s.Value == "":
		return slices.ContainsFunc(s.Accepts, func(key string) bool { return slices.Contains(o.Accepts, key) })
	}
	return slices.Contains(s.Accepts, o.Value) && slices.Contains(o.Accepts, s.Value)
}

// groupBy returns groups whose items all agree with each other. The largest group comes first.
func groupBy[T any](all []T, agree func(a, b T) bool) (groups [][]T) {
	for _, item := range all {
		i := slices.IndexFunc(groups, func(g []T) bool { return !slices.ContainsFunc(g, func(o T) bool { return !agree(item, o) }) })
		if i < 0 {
			i, groups = len(groups), append(groups, nil)
		}
		groups[i] = append(groups[i], item)
	}
	slices.SortStableFunc(groups, func(a, b []T) int { return len(b) - len(a) })
	return groups
}

// oddNodes returns the names outside the largest group, or all names if no group is the largest.
func oddNodes(groups ...[]string) []string {
	slices.SortStableFunc(groups, func(a, b []string) int { return len(b) - len(a) })
	if len(groups[0]) > len(groups[1]) {
		groups = groups[1:]
	}
	return slices.Concat(groups...)
}

type nodeSetting struct {
	Setting
	node string
}

func compareSettings(nodes []sample) (all []Problem) {
	byScope := map[[2]string][]nodeSetting{}
	for _, n := range nodes {
		for _, s := range n.Settings {
			scope := [2]string{s.Key, s.Scope}
			byScope[scope] = append(byScope[scope], nodeSetting{s, n.Name})
		}
	}
	for _, scope := range slices.SortedFunc(maps.Keys(byScope), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		groups := groupBy(byScope[scope], func(a, b nodeSetting) bool { return a.agrees(b.Setting) })
		if len(groups) > 1 && (len(all) == 0 || all[len(all)-1].Subject != scope[0]) {
			all = append(all, describeDifference(scope[0], groups))
		}
	}
	return all
}

func describeDifference(key string, groups [][]nodeSetting) Problem {
	var names [][]string
	var values, lists []string
	hidden := false
	for i, g := range groups {
		names = append(names, nil)
		for _, s := range g {
			names[i] = append(names[i], s.node)
		}
		if i < maxGroups {
			//mutate:replace TestProblemsContainNoDigests g[0].Hidden => false
			hidden = hidden || g[0].Hidden
			lists, values = append(lists, listNames(names[i])), append(values, g[0].Value+" on "+listNames(names[i]))
		}
	}
	cause := key + " is " + strings.Join(values, ", but ")
	if hidden {
		cause = key + " on " + strings.Join(lists[1:], " and on ") + " differs from that on " + lists[0]
	}
	if parts := differentParts(groups[0][0].Parts, groups[1][0].Parts); len(parts) > 0 {
		cause += " (rules " + listNames(parts) + ")"
	}
	remedy := cmp.Or(remedies[key], "set the same value on these nodes, and restart the changed nodes")
	return Problem{Kind: SettingDiffers, Subject: key, Nodes: oddNodes(names...), Cause: cause, Remedy: remedy}
}

func differentParts(a, b map[string]string) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	return slices.DeleteFunc(names, func(name string) bool { return a[name] == b[name] })
}

func (n sample) store(id string) (StoreFacts, bool) {
	i := slices.IndexFunc(n.Stores, func(st StoreFacts) bool { return st.ID == id })
	if i < 0 {
		return StoreFacts{}, false
	}
	return n.Stores[i], true
}

// compareStores finds the stores that a node needs and lacks. A store with two ids is one problem.
func compareStores(nodes []sample) (all []Problem) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n sample) bool { return n.SecretID == "" }) // they have no database
	used := map[string]StoreFacts{}
	for _, n := range nodes {
		for _, st := range n.Stores {
			if n.Reads(st.Zone) || st.Zone != "" {
				used[st.ID] = st
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(used)) {
		var have, lack []sample
		for _, n := range nodes {
			if _, ok := n.store(id); ok {
				have = append(have, n)
			} else if n.Reads(used[id].Zone) {
				lack = append(lack, n)
			}
		}
		if len(lack) == 0 {
			continue
		}
		p := Problem{
			Kind: StoreDiffers, Subject: id, Nodes: namesOf(lack),
			Cause:  "the store " + id + " of " + listNames(namesOf(have)) + " is missing on " + listNames(namesOf(lack)),
			Remedy: "add stores." + id + " there and restart, or give the store the zone of its nodes",
		}
		if other, ok := findOtherID(used[id], have[0], lack[0]); ok {
			if len(have) < len(lack) || len(have) == len(lack) && other < id {
				continue // the other id has the problem
			}
			p.Cause = "the store " + id + " of " + listNames(namesOf(have)) + " has the id " + other + " on " + listNames(namesOf(lack))
			p.Remedy = "use the id that the images have in stores on all nodes, and restart the changed nodes"
		}
		all = append(all, p)
	}
	return all
}

// findOtherID returns the id under which only the node that lacks a store has the same place.
func findOtherID(st StoreFacts, has, lacks sample) (string, bool) {
	for _, other := range lacks.Stores {
		if _, known := has.store(other.ID); !known && other.Place == st.Place && other.Zone == st.Zone && has.Reads(st.Zone) {
			return other.ID, true
		}
	}
	return "", false
}

// isSame reports whether two nodes can have the same folders. File systems such as CIFS invent one of the two values of a FileID.
func (f FolderFacts) isSame(o FolderFacts) bool {
	for folder, a := range f.Markers {
		if b, ok := o.Markers[folder]; ok && a.Inode != b.Inode && a.Changed != b.Changed {
			return false
		}
	}
	return !f.lacksFileOf(o) && !o.lacksFileOf(f)
}

func (f FolderFacts) lacksFileOf(o FolderFacts) bool {
	return slices.ContainsFunc(f.Missing, func(id int64) bool { return slices.Contains(o.Present, id) })
}

// compareFolders finds shared folders that are copies. The nodes have the same database, so the ids of locations agree.
func compareFolders(nodes []sample) (all []Problem) {
	users := map[string][]sample{}
	for _, n := range nodes {
		for id := range n.Folders {
			users[id] = append(users[id], n)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(users)) {
		groups := groupBy(users[id], func(a, b sample) bool { return a.Folders[id].isSame(b.Folders[id]) })
		if len(groups) < 2 {
			continue
		}
		first, others := namesOf(groups[0]), namesOf(slices.Concat(groups[1:]...))
		var names [][]string
		for _, g := range groups {
			names = append(names, namesOf(g))
		}
		all = append(all, Problem{
			Kind: FolderNotShared, Subject: id, Nodes: oddNodes(names...),
			Cause: "the store " + id + " has shared: true, but its folder on " + listNames(others) + " is not the folder on " + listNames(first),
			Remedy: "copy the files of all these folders into one file system, such as NFS, and mount it on all nodes; " +
				"delete no image, because another node may have its file",
		})
	}
	return all
}
