package unpack

import (
	"bytes"
	"regexp"
	"slices"

	"glimpse/registry/base/usertext"
)

// Clouds also keep configurations, scripts and root file systems as images. This file tells them from sure mistakes.

var (
	htmlPage = regexp.MustCompile(`(?is)^\s*(<\?xml[^>]*>\s*|<!--.*?-->\s*)*<(!doctype html|html|head|body|form)\b`)
	// serverError matches only the start of a text. Scripts and configurations have the same words in other places.
	serverError = regexp.MustCompile(`(?i)^\s*(<\?xml[^>]*>\s*)?(<|\{\s*")?` +
		`(errors?|[45][0-2]\d|forbidden|unauthori[sz]ed|not found|access denied)\b`)
	// textEndings are the endings of names that announce a text.
	textEndings = []string{"cfg", "conf", "htm", "html", "ign", "ipxe", "json", "ks", "sh", "txt", "xml", "yaml", "yml"}
	// vendorNote matches the files that only describe another file.
	vendorNote   = regexp.MustCompile(`(?i)^(readme|licen[cs]e)|sums?$|\.(ovf|mf|sig|asc|md5|sha\d+)$`)
	systemFolder = regexp.MustCompile(`(^|/)(s?bin|boot|etc|lib|usr)/`)
)

// isDiskName reports whether a name has the ending of a disk, also before the endings of archives.
func isDiskName(name string) bool {
	for IsArchiveName(name) && endingOf(name) != "ova" {
		name = nameOfContent(name)
	}
	return endingOf(name) == "ova" || slices.Contains(diskEndings, endingOf(name))
}

// promisesDisk reports whether the user surely expects a disk. The format raw promises nothing, because no format stands for
// other files.
func (o Options) promisesDisk() bool {
	return o.Format != "" && o.Format != "raw" || isDiskName(o.Name)
}

// isSureMistake decides about a file that is no disk, no kernel and no ramdisk.
func (o Options) isSureMistake(f file, hasBootName bool) bool {
	text := usertext.Decode(f.head)
	switch {
	//mutate:replace TestSureMistakesStayRefused o.promisesDisk(), isDiskName(f.name), =>
	case o.promisesDisk(), isDiskName(f.name), IsArchiveName(f.name):
		return true
	case lfsPointer.Match(text), torrent.Match(f.head): // these files stand for another file
		return true
	case o.Format == "" && webPage.Match(text): // the user can insist with a format
		return true
	case htmlPage.Match(text):
		return endingOf(f.name) != "html" && endingOf(f.name) != "htm"
	case slices.Contains(textEndings, endingOf(f.name)), bytes.HasPrefix(text, []byte("#")):
		return false
	}
	return hasBootName || len(text) < sector && serverError.Match(text)
}

// isOneDocument reports whether the only member of an archive may be the wanted file, although the member is no disk.
func (l *listing) isOneDocument() bool {
	return len(l.members) == 1 && l.members[0].role == notes && !l.promisesDisk() &&
		!vendorNote.MatchString(l.members[0].name) && !l.isSureMistake(l.members[0].file, false)
}

// isFileTree reports whether a tar archive may itself be the wanted file, as a root file system is.
func (l *listing) isFileTree() bool {
	has := func(matches func(member) bool) bool { return slices.ContainsFunc(l.members, matches) }
	switch {
	case l.kind.name != "tar", l.promisesDisk():
		return false
	case has(func(m member) bool { return m.role < namedDisk && systemFolder.MatchString(m.path) }):
		return true
	}
	return len(l.members) > 1 && !has(func(m member) bool { return m.role >= namedDisk }) &&
		has(func(m member) bool { return !vendorNote.MatchString(m.name) })
}
