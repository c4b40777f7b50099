package replicate

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
	"glimpse/registry/image"
)

// assigned lists the attributes that a service assigns itself, or that are only valid in one cloud.
var assigned = []string{
	"id", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at",
	"deleted", "deleted_at", "self", "file", "schema", "direct_url", "location", "locations", "stores",
	image.ExpectedHashProperty, // a Glance keeps it in active images, but a Glimpse never does
}

// fields lists the attributes that are no properties, but that users can set.
var fields = []string{
	"name", "owner", "visibility", "os_hidden", "protected", "tags", "min_disk", "min_ram", "disk_format",
	"container_format",
}

// reservedPrefix begins the names of properties that only a service may set.
const reservedPrefix = "os_glance_"

// certificateProperty belongs to each cloud, because each key manager assigns its own ids. A copy begins with the id of
// the original, because regions may share their key manager.
const certificateProperty = "img_signature_certificate_uuid"

func isSettable(name string) bool {
	//mutate:replace TestReservedPropertiesAreNotCopied reservedPrefix => "none"
	return !slices.Contains(assigned, name) && !strings.HasPrefix(name, reservedPrefix)
}

// isLocal reports whether the user has named a property that belongs to each cloud.
func (r *Replicator) isLocal(name string) bool {
	return !slices.Contains(fields, name) && r.local.MatchString(name)
}

// listProperties returns the sorted names of the properties that users have set.
func listProperties(m imageapi.Record) []string {
	return keep(slices.Sorted(maps.Keys(m)), func(name string) bool {
		return m[name] != nil && isSettable(name) && !slices.Contains(fields, name)
	})
}

func isNarrower(a, b string) bool { return swap.IsWider(b, a) }

func wider(a, b string) string {
	if isNarrower(a, b) {
		return b
	}
	return a
}

// wantedAttributes returns the attributes that the copy of an image must have, except for tags.
func (r *Replicator) wantedAttributes(source imageapi.Record) imageapi.Record {
	want := imageapi.Record{}
	for name, v := range source {
		if v != nil && name != "tags" && isSettable(name) && !r.isLocal(name) {
			want[name] = v
		}
	}
	for _, link := range links {
		if id := want.Text(link); id != "" {
			want[link] = r.idInTarget(id)
		}
	}
	keepKeys(want)
	if r.Owner != "" {
		want["owner"] = r.Owner
	}
	if r.Visibility != "" {
		want["visibility"] = r.Visibility
	}
	return want
}

// firstAttributes returns the attributes of a copy whose data is not yet complete and correct.
func (r *Replicator) firstAttributes(source imageapi.Record) imageapi.Record {
	a := r.wantedAttributes(source)
	//mutate:replace cmd/tests/systest/clients.TestReplicateBetweenGlanceAndGlimpse "private" => a["visibility"]
	a["visibility"] = "private"
	a["os_hidden"], a["protected"] = true, false
	// Such a tag names the file that the source has received, and the data may be the unpacked or converted disk. So the
	// tag follows after the data, when the target compares nothing with it.
	tags := ownTags(source)
	//mutate:delete cmd/glimpse/commands.TestReplicateCopiesHashTagAfterTheData
	tags = slices.DeleteFunc(tags, image.IsHashTag)
	a["tags"] = append(append([]string{}, tags...), r.wantedMark(source, nil).tags()...)
	return a
}

// compareAttributes finds the changes and the tags that the copy needs, and what only the copy has.
func (r *Replicator) compareAttributes(c *Comparison) {
	want, has := r.wantedAttributes(c.Source), c.Copy
	// Config.Visibility does not override a withdrawal.
	own := c.Source.Text("visibility")
	//mutate:false cmd/glimpse/commands.TestCopyCarriesWithdrawals
	if isNarrower(own, c.mark.visibility) && isNarrower(own, want.Text("visibility")) {
		want["visibility"] = own
	}
	//mutate:false cmd/glimpse/commands.TestCopyWidensNothingOutsideOfSelection
	if c.isUnselected {
		want["os_hidden"] = swap.IsHidden(c.Source) || swap.IsHidden(has)
		if isNarrower(has.Text("visibility"), want.Text("visibility")) {
			want["visibility"] = has["visibility"]
		}
	}
	if isConverted(c.Source) || isConverted(has) || isConvertedByImport(c.Source, has) {
		delete(want, "disk_format") // each cloud has the format of its own data
		delete(want, "container_format")
	}
	if has[certificateProperty] != nil {
		delete(want, certificateProperty)
	}
	c.changes, c.tags = imageapi.Record{}, ownTags(c.Source)
	for name, v := range want {
		if !reflect.DeepEqual(v, has[name]) {
			c.changes[name] = v
		}
	}
	if c.Source["name"] == nil && has["name"] != nil {
		c.changes["name"] = nil
	}
	properties := keep(listProperties(has), func(name string) bool {
		return c.Source[name] == nil && !r.isLocal(name) && name != certificateProperty
	})
	//mutate:true cmd/glimpse/commands.TestOnlySyncRemovesPropertiesAndTags
	if r.Syncs {
		for _, name := range properties {
			c.changes[name] = imageapi.Removed{}
		}
		return
	}
	c.extras = properties
	for _, tag := range without(ownTags(has), c.tags) {
		c.tags, c.extras = append(c.tags, tag), append(c.extras, "tag "+tag)
	}
}

// wantedOwner returns the project that must own the copy, or "" if the target decides.
func (r *Replicator) wantedOwner(c Comparison) string {
	return cmp.Or(r.Owner, c.record().Text("owner"))
}
