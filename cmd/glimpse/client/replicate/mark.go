package replicate

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/cmd/glimpse/client/swap"
)

// A mark consists of tags, because Nova copies properties into snapshots, and protections can forbid properties.
const (
	markPrefix    = "glimpse_copy_"
	sourcePrefix  = markPrefix + "from="    // equal for all copies from one source, so that a list can select them
	detailsPrefix = markPrefix + "of="      // fields between colons
	membersPrefix = markPrefix + "members=" // digests between colons
	takenTag      = markPrefix + "taken"    // the record may still contain something of its former owner

	membersPerTag = 20 // a tag has at most 255 characters
)

// mark is what a copy remembers for later runs. Everybody who sees the copy reads its tags, so the mark has only
// digests of projects and addresses. The zero value means that an image has no mark.
type mark struct {
	source     string   // digest of the source's endpoint
	original   string   // id
	owner      string   // digest of the original's owner
	toProject  string   // digest of Config.Owner
	login      string   // digest of the project that has logged in to the target
	visibility string   // the widest one that the original has had
	protected  bool     // the protection of the copy comes from the original
	imported   bool     // the data has passed an import, whose plugins may convert it
	members    []string // digests of the members that a run has added
}

func digest(salt, text string) string {
	sum := sha256.Sum256([]byte(salt + "\x00" + text))
	return fmt.Sprintf("%x", sum[:5])
}

// digest differs for each image, so that nobody learns which images have the same member.
func (m mark) digest(project string) string { return digest(m.original, project) }

func (m mark) hasMember(project string) bool { return slices.Contains(m.members, m.digest(project)) }

func sourceDigest(s *imageapi.Session) string { return digest("source", s.Endpoint) }

// readMark returns the mark of an image. Tags that a tool has copied from another image are no mark.
func readMark(image imageapi.Record) (m mark) {
	for _, tag := range swap.Tags(image) {
		name, value, _ := strings.Cut(tag, "=")
		switch f := strings.Split(value, ":"); name + "=" {
		case sourcePrefix:
			m.source = value
		case membersPrefix:
			m.members = append(m.members, f...)
		case detailsPrefix:
			if len(f) >= 5 {
				m.original, m.owner, m.toProject, m.login, m.visibility = f[0], f[1], f[2], f[3], f[4]
				m.protected, m.imported = slices.Contains(f, "protected"), slices.Contains(f, "imported")
			}
		}
	}
	//mutate:false cmd/glimpse/commands.TestSyncDeletesOnlyItsOwnCopies
	if m.original == "" || !slices.Contains(possibleIDs(m.original), image.Text("id")) {
		return mark{}
	}
	return m
}

func (m mark) tags() []string {
	if m.original == "" {
		return nil
	}
	fields := []string{m.original, m.owner, m.toProject, m.login, m.visibility}
	if m.protected {
		fields = append(fields, "protected")
	}
	if m.imported {
		fields = append(fields, "imported")
	}
	tags := []string{sourcePrefix + m.source, detailsPrefix + strings.Join(fields, ":")}
	for part := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(m.members))), membersPerTag) {
		tags = append(tags, membersPrefix+strings.Join(part, ":"))
	}
	return tags
}

// wantedMark returns the mark for the copy of an image, with the members of its present mark. copied is nil before the
// creation. The result is the zero value if the image in the target is no copy, but the original: sync must never
// delete an original because its copy is gone.
func (r *Replicator) wantedMark(source, copied imageapi.Record) mark {
	m := readMark(copied)
	isOlder := m.original == "" && copied != nil && isEarlier(copied, source)
	//mutate:false cmd/glimpse/commands.TestSyncInBothDirectionsKeepsOriginals
	if isOlder || readMark(source).source == sourceDigest(r.To) {
		return mark{}
	}
	m.source, m.original = sourceDigest(r.From), source.Text("id")
	m.owner, m.toProject = m.digest(source.Text("owner")), m.digest(r.Owner)
	// A customer who has copied an own image may be moving it. Public images are those of the operator.
	//mutate:true cmd/glimpse/commands.TestSyncBetweenCopyAndDeletionKeepsMovedImage
	if m.login != m.digest(copied.Text("owner")) || source.Text("visibility") == "public" {
		m.login = m.digest(r.To.ProjectID)
	}
	m.visibility, m.protected = wider(m.visibility, source.Text("visibility")), source["protected"] == true
	return m
}

// isMine reports whether a run with this source and this Config.Owner has written the mark.
func (r *Replicator) isMine(m mark) bool {
	//mutate:replace cmd/glimpse/commands.TestSyncDeletesOnlyItsOwnCopies && m.toProject == m.digest(r.Owner) =>
	return m.source == sourceDigest(r.From) && m.toProject == m.digest(r.Owner)
}

// isGivenAway reports whether a marked copy has got another owner in the target.
func (r *Replicator) isGivenAway(copied imageapi.Record, m mark) bool {
	if r.Owner != "" {
		return copied.Text("owner") != r.Owner
	}
	return m.owner != m.digest("") && m.owner != m.digest(copied.Text("owner"))
}

// ownTags returns the tags that users have given to an image.
func ownTags(m imageapi.Record) []string {
	return slices.DeleteFunc(swap.Tags(m), func(tag string) bool {
		return strings.HasPrefix(tag, markPrefix) || swap.IsMark(tag)
	})
}
