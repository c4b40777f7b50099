package unpack

import (
	"bytes"
	"regexp"

	"glimpse/registry/base/usertext"
)

var (
	webPage      = regexp.MustCompile(`(?i)^\s*<(!doctype html|html|head|\?xml)`)
	markup       = regexp.MustCompile(`^\s*<[a-zA-Z!?][^>]*>`)
	jsonText     = regexp.MustCompile(`^\s*(\[\s*)?(\{\s*["}]|\[\s*["\]])`)
	lfsPointer   = regexp.MustCompile(`^\s*version https://(git-lfs|hawser)\.`)
	errorMessage = regexp.MustCompile(`(?i)\b(error|denied|forbidden|unauthori[sz]ed|not ?found|no such|expired|invalid|unavailable|` +
		`too many|bad (request|gateway)|(log|sign) ?in|[45][0-2]\d)\b`)
	torrent = regexp.MustCompile(`^d\d{1,2}:(announce|comment|created by|creation date|encoding|infod)`)
)

const (
	sector = 512
	// maxSample is the length of a text with which people try a service, such as "hello".
	maxSample = 16
)

// describeText describes a text that servers send instead of a disk, such as an error page. Other texts count only if a disk is
// likely, because users also store scripts and test data as images. The result is "" for all other files.
func describeText(f file, suggestsDisk bool) string {
	text := usertext.Decode(f.head)
	if len(text) < sector && bytes.Count(text, []byte{0}) == 1 { // programs in C may send the end of their string
		text = bytes.ReplaceAll(text, []byte{0}, nil)
	}
	switch {
	case webPage.Match(text), isText(text) && markup.Match(text):
		return "a web page or another XML text"
	case !isText(text):
		return ""
	case jsonText.Match(text):
		return "a JSON text"
	case lfsPointer.Match(text):
		return "a pointer of Git LFS"
	case len(text) < sector && errorMessage.Match(text):
		return "a text that looks like an error message"
	case suggestsDisk && f.isSmall() && len(f.head)%sector != 0 && bytes.ContainsAny(text, " \r\n"):
		if len(text) > maxSample || len(bytes.TrimSpace(text)) == 0 {
			return "a text"
		}
	}
	return ""
}

// isText reports whether data consists of characters, and none of them is a control character that texts lack. A fifth
// of the bytes may be invalid UTF-8, as a cut or an older encoding leaves them. Erased flash memory has more.
func isText(data []byte) bool {
	const endOfFile, escape = 0x1a, 0x1b
	text := bytes.ToValidUTF8(data, nil)
	return len(text) > 0 && len(data)-len(text) <= len(data)/5 && !bytes.ContainsFunc(text, func(r rune) bool {
		return r < ' ' && (r < '\t' || r > '\r') && r != endOfFile && r != escape
	})
}
