package checksums

import (
	"bytes"
	"path"
	"regexp"
	"slices"
	"strings"

	"glimpse/cmd/glimpse/client/imageapi"
	"glimpse/registry/image"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// entry is a line of a list.
type entry struct {
	name string         // "" if the line has only a hash
	hash image.FileHash // "" for other algorithms
}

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
func parse(list []byte) (entries []entry) {
	section := ""
	for _, line := range strings.FieldsFunc(string(decodeText(list)), func(r rune) bool { return r == '\n' || r == '\r' }) {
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
		entries = append(entries, entry{strings.TrimPrefix(name, "./"), hash})
	}
	return entries
}

// decodeText converts a text with a byte order mark, as Windows saves it, to UTF-8. Other data stays as it is.
func decodeText(text []byte) []byte {
	decoded, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	if err != nil {
		return text
	}
	return decoded
}

// find returns the hash of the file with this name, without its folder. SHA-512 wins, because nodes compute it anyway.
func find(list []byte, name string) (image.FileHash, error) {
	all := parse(list)
	if len(all) == 0 {
		if bytes.HasPrefix(bytes.TrimSpace(list), []byte("-----BEGIN PGP SIGNATURE")) {
			return "", imageapi.Errorf(imageapi.Usage, "--checksums names a signature; name the list beside it")
		}
		return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has no line such as \"HASH  NAME\" or \"SHA256 (NAME) = HASH\"")
	}
	entries := selectEntries(all, name)
	if len(entries) == 0 {
		return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has no file %q; "+
			"keep the vendor's name of the file, or use --checksum", name)
	}
	found := map[string]image.FileHash{}
	for _, e := range entries {
		algorithm, _ := e.hash.Split()
		//mutate:false TestListsOfVendorsAreRead
		if other, ok := found[algorithm]; ok && other != e.hash {
			return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has different hashes for %q; choose one with --checksum", name)
		}
		found[algorithm] = e.hash
	}
	for _, algorithm := range []string{"sha512", "sha256"} {
		if hash, ok := found[algorithm]; ok {
			return hash, nil
		}
	}
	return "", imageapi.Errorf(imageapi.Usage, "the list of checksums has neither a SHA-256 nor a SHA-512 for %q", name)
}

// selectEntries returns the entries of a file. A list of one file applies to any name: openSUSE offers a file under several
// names, and its list has only one of them.
func selectEntries(all []entry, name string) []entry {
	for _, isFile := range []func(entry) bool{
		func(e entry) bool { return e.name == name },
		func(e entry) bool { return path.Base(e.name) == name },
	} {
		if entries := slices.DeleteFunc(slices.Clone(all), func(e entry) bool { return !isFile(e) }); len(entries) > 0 {
			return entries
		}
	}
	//mutate:false TestListsOfVendorsAreRead
	if slices.ContainsFunc(all, func(e entry) bool { return e.name != all[0].name }) {
		return nil
	}
	return all
}
