// Package usertext decodes the text files of users, cuts texts, and prepares texts for a terminal.
//
// Names, properties and messages of other services come from users. In a terminal, they must not move the cursor,
// change the title of the window, reverse the text around them or look like further lines.
package usertext

import (
	"strings"
	"unicode"

	"github.com/dustin/go-humanize"
	utf "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode converts a file with a byte order mark, as Windows saves it, to UTF-8. Other data stays as it is.
func Decode[T string | []byte](file T) T {
	text, _, _ := transform.Bytes(utf.BOMOverride(transform.Nop), []byte(file)) // the decoders replace invalid bytes
	return T(text)
}

// Cut returns the valid UTF-8 in the first n bytes of a text.
func Cut(text string, n int) string { return strings.ToValidUTF8(text[:min(len(text), n)], "") }

// Bytes returns a size for people, such as 1.5 GiB. A negative size counts as 0.
func Bytes(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

// These invisible characters are part of the spelling in Persian and in Indian scripts, and of emoji.
const (
	zeroWidthNonJoiner = '\u200c'
	zeroWidthJoiner    = '\u200d'
)

// Line returns text for one line. Each character that could control a terminal becomes a question mark.
func Line(text string) string { return strings.Map(visible, text) }

// Lines is Line for a message of several lines: it keeps line feeds and tabs.
func Lines(text string) string {
	return strings.Map(func(r rune) rune {
		if r == '\n' || r == '\t' {
			return r
		}
		return visible(r)
	}, text)
}

func visible(r rune) rune {
	if unicode.IsGraphic(r) || r == zeroWidthNonJoiner || r == zeroWidthJoiner {
		return r
	}
	return '?'
}
