package checksums

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/base/usertext"
	"glimpse/registry/image"
)

// entry is a line of a list.
type entry struct {
	name string         // "" if the line has only a hash
	hash image.FileHash // "" for other algorithms
}

// entries are the lines of a list, or some of them.
type entries []entry

var (
	// SHA256 (name) = hex, from Fedora and Rocky. OpenSSL leaves out spaces.
	bsdLine = regexp.MustCompile(`^([\w/-]+) ?\((.+)\) ?= ?([[:xdigit:]]{32,})$`)
	// hex *name, from sha256sum.
	gnuLine = regexp.MustCompile(`^([[:xdigit:]]{32,})(?:\s+\*?(.+))?$`)
	// Flatcar and Gentoo name the algorithm of the following lines. BLAKE2 has the length of SHA-512.
	heading = regexp.MustCompile(`^#\s*(\S+) HASH$`)

	unescapeName = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\r`, "\r")
)

// parse skips the lines that are no entries, as sha256sum does.
func parse(list []byte) (all entries) {
	section := ""
	isEnd := func(r rune) bool { return r == '\n' || r == '\r' }
	for _, line := range strings.FieldsFunc(string(usertext.Decode(list)), isEnd) {
		line, isEscaped := strings.CutPrefix(strings.TrimSpace(line), `\`)
		var algorithm, name, digits string
		if m := heading.FindStringSubmatch(line); m != nil {
			section = m[1]
			continue
		} else if m := bsdLine.FindStringSubmatch(line); m != nil {
			algorithm, name, digits = m[1], m[2], m[3]
		} else if m := gnuLine.FindStringSubmatch(line); m != nil {
			algorithm, name, digits = section, m[2], m[1]
		} else {
			continue
		}
		if isEscaped {
			name = unescapeName.Replace(name)
		}
		if algorithm != "" {
			digits = strings.Replace(algorithm, "SHA2-", "SHA", 1) + ":" + digits
		}
		hash, _ := image.ParseFileHash(digits)
		all = append(all, entry{strings.TrimPrefix(name, "./"), hash})
	}
	return all
}

// parseList returns an error for a file without entries.
func parseList(text []byte) (entries, error) {
	all := parse(text)
	switch {
	case len(all) > 0:
		return all, nil
	case isSignature(text):
		return nil, imageapi.Errorf(imageapi.Usage, "--checksums names a signature; name the list beside it")
	case strings.HasPrefix(http.DetectContentType(text), "text/html"):
		return nil, imageapi.Errorf(imageapi.Usage, "--checksums names a web page, which has no line with a hash; name the list itself")
	}
	return nil, imageapi.Errorf(imageapi.Usage, "the list of checksums has no line such as \"HASH  NAME\" or \"SHA256 (NAME) = HASH\"")
}

func (all entries) filter(keep func(entry) bool) (kept entries) {
	for _, e := range all {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}

// hasOneFile reports whether a list applies to any name. openSUSE offers a file under several names, and lists only one of them.
func (all entries) hasOneFile() bool {
	//mutate:replace TestListsOfVendorsAreRead e.name != all[0].name => false
	return !slices.ContainsFunc(all, func(e entry) bool { return e.name != all[0].name })
}

func (all entries) hasHashOf(other entry) bool {
	return slices.ContainsFunc(all, func(e entry) bool { return e == other || e.hash != "" && e.hash == other.hash })
}

// isAmbiguous reports whether there are two different hashes of one algorithm.
func (all entries) isAmbiguous() bool {
	found := map[string]image.FileHash{}
	return slices.ContainsFunc(all, func(e entry) bool {
		algorithm, _ := e.hash.Split()
		other, ok := found[algorithm]
		found[algorithm] = e.hash
		return ok && other != e.hash
	})
}

// names returns the first names for a message.
func (all entries) names() string {
	const maxNames = 5
	var names []string
	for _, e := range all {
		if name := strconv.Quote(e.name); len(names) < maxNames && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// hash returns the hash in the entries of the file with this name. SHA-512 wins, because nodes compute it anyway.
func (all entries) hash(name string) (image.FileHash, error) {
	if len(all) == 0 {
		return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has no file %q; "+
			"keep the vendor's name of the file, or use --checksum", name)
	}
	//mutate:false TestListsOfVendorsAreRead
	if all.isAmbiguous() {
		return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has different hashes for %q, in the entries %s; "+
			"keep the vendor's folder of the file, or choose one with --checksum", name, all.names())
	}
	for _, wanted := range []string{"sha512", "sha256"} {
		for _, e := range all {
			if algorithm, _ := e.hash.Split(); algorithm == wanted {
				return e.hash, nil
			}
		}
	}
	return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has neither a SHA-256 nor a SHA-512 for %q", name)
}
