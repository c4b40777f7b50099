// Package secret keeps passwords, tokens and location URLs out of logs, errors and metrics.
package secret

import "regexp"

// Text is a confidential text. Only Reveal returns it: printing and encoding give "***".
type Text string

// Reveal returns the text.
func (t Text) Reveal() string { return string(t) }

// String hides the text.
func (Text) String() string { return "***" }

// GoString hides the text from %#v.
func (Text) GoString() string { return "***" }

// MarshalText hides the text from encoders.
func (Text) MarshalText() ([]byte, error) { return []byte("***"), nil }

// patterns match secrets in texts of other programs: users and passwords in URLs, queries (signatures), and tokens.
var patterns = []struct {
	match   *regexp.Regexp
	replace string
}{
	{regexp.MustCompile(`://[^\s"<>]*@`), "://***@"}, // a password may contain an apostrophe
	{regexp.MustCompile(`(://[^\s"'<>?]*)\?[^\s"'<>]+`), "${1}?***"},
	{regexp.MustCompile(`gAAAA[\w-]{16,}=*`), "***"},
}

// Redact removes secrets that a text should not contain, before it leaves the node.
func Redact(text string) string {
	for _, p := range patterns {
		//mutate:delete TestSecretsAreRemovedFromTexts
		text = p.match.ReplaceAllString(text, p.replace)
	}
	return text
}
