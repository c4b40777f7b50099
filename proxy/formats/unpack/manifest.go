package unpack

import (
	"crypto/fips140"
	"crypto/sha1"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/hex"
	"errors"
	"hash"
	"io"
	"path"
	"regexp"
	"slices"
	"strings"

	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

var (
	// manifestLine has the form of the OVF standard, with the spellings of OpenSSL and BSD. The length of the hash
	// shows its algorithm, so the line of another algorithm with such a length, as SHA3-256, must not match.
	manifestLine = regexp.MustCompile(`(?i)^SHA2?[_-]?(?:1|256|512)\s*\((?P<name>.+)\)\s*=\s*(?P<hash>[0-9a-f]+)$`)
	// sha256sumLine is what people write who pack an OVA by hand.
	sha256sumLine = regexp.MustCompile(`(?i)^(?P<hash>[0-9a-f]+)\s+\*?(?P<name>.+)$`)

	errOtherHash = errors.New("if you have changed the disk on purpose, take it out of the archive")
)

// listedHashes returns the hashes that the manifests of an OVA have for a member, as far as the archive was read.
func (l *listing) listedHashes(m member) (hashes []string) {
	for _, manifest := range l.members {
		if endingOf(manifest.name) != "mf" || !manifest.isSmall() {
			continue
		}
		isEnd := func(r rune) bool { return r == '\r' || r == '\n' || r == 0 }
		for line := range strings.FieldsFuncSeq(string(usertext.Decode(manifest.head)), isEnd) {
			if name, hash := parseManifestLine(line); strings.EqualFold(name, m.name) {
				hashes = append(hashes, hash)
			}
		}
	}
	return hashes
}

// parseManifestLine returns a name without its folder, and a hash in lower case. Both are "" for other lines.
func parseManifestLine(line string) (name, hash string) {
	for _, form := range []*regexp.Regexp{manifestLine, sha256sumLine} {
		if found := form.FindStringSubmatch(strings.TrimSpace(line)); found != nil {
			name = strings.ReplaceAll(strings.TrimSpace(found[form.SubexpIndex("name")]), `\`, "/")
			return path.Base(name), strings.ToLower(found[form.SubexpIndex("hash")])
		}
	}
	return "", ""
}

// hashMember makes the reader of a member compute the hashes that a manifest can ask for. A manifest may follow the
// disk, so a likely OVA then needs all algorithms. Other archives need none.
func (l *listing) hashMember(m *member) {
	listed := l.listedHashes(*m)
	mayFollow := len(listed) == 0 && (endingOf(nameOfContent(m.name)) == "vmdk" || endingOf(l.Name) == "ova" ||
		slices.ContainsFunc(l.members, func(m member) bool { return endingOf(m.name) == "ovf" }))
	sums := []hash.Hash{sha256.New(), sha512.New()}
	if !fips140.Enforced() { // which forbids SHA-1
		sums = append(sums, sha1.New())
	}
	for _, sum := range sums {
		if mayFollow || slices.ContainsFunc(listed, func(h string) bool { return len(h) == 2*sum.Size() }) {
			sum.Write(m.head)
			l.sums, m.rest = append(l.sums, sum), io.TeeReader(m.rest, sum)
		}
	}
}

// checkManifest compares the disk with the manifest, after hashMember and after the end of the archive. Other members
// don't count: people edit the description of a machine, and it does not become a part of the image.
func (l *listing) checkManifest(disk member) error {
	for _, listed := range l.listedHashes(disk) {
		for _, sum := range l.sums {
			//mutate:false TestDiskIsComparedWithManifest
			if len(listed) == 2*sum.Size() && listed != hex.EncodeToString(sum.Sum(nil)) {
				return image.Wrap(image.Invalid, errOtherHash, quoteName(disk.path)+
					" has another hash than the manifest of its archive says. Download or export the archive again")
			}
		}
	}
	return nil
}
