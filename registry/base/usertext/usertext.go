// Package usertext prepares text for a terminal. Names, properties and messages of other services come from users.
// They must not move the cursor, change the title of the window, reverse the text around them or look like further lines.
package usertext

import (
	"strings"
	"unicode"
)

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
