// Package yamlfile reads YAML and JSON files that people write. It refuses what YAML would silently read as
// something else: unknown tags, further documents and repeated keys.
package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// standardTags are the types that YAML itself defines.
var standardTags = strings.Fields("!!str !!int !!float !!bool !!null !!binary !!timestamp !!merge !!map !!seq !!set !!omap !!pairs")

// jsonEscape matches an escape sequence in a JSON text, or the two of a character beyond U+FFFF.
var jsonEscape = regexp.MustCompile(`\\(?:u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|.)`)

// fromJSON replaces the escape sequences of a JSON text that the YAML package refuses. Lines keep their numbers.
func fromJSON(text []byte) []byte {
	return jsonEscape.ReplaceAllFunc(text, func(e []byte) []byte {
		var s string
		if len(e) == 2 && e[1] != '/' || json.Unmarshal([]byte(`"`+string(e)+`"`), &s) != nil {
			return e
		}
		return []byte(s)
	})
}

// Parse returns the content of a YAML or JSON file, or nil if the file is empty. If single keys are wrong, Parse returns both
// the content and an error, so that the caller can report further mistakes with it.
//
// An empty value between braces gets the style yaml.FlowStyle. So a caller can recognize such a value even after it was
// merged into another section.
func Parse(text []byte) (*yaml.Node, error) {
	text = bytes.TrimPrefix(text, []byte("\ufeff"))
	if json.Valid(text) {
		text = fromJSON(text)
	}
	var doc yaml.Node
	d := yaml.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&doc); errors.Is(err, io.EOF) {
		return nil, nil
	} else if err != nil {
		return nil, explain(err, text)
	}
	//mutate:false TestUnclearFilesAreRefused
	if hasMoreContent(d) {
		return nil, errors.New("the file contains more than one YAML document. Remove each line --- except the first")
	}
	c := checker{lines: strings.Split(string(text), "\n")}
	c.check("", doc.Content[0])
	return doc.Content[0], errors.Join(c.errs...)
}

// hasMoreContent reports whether a further document is not empty. Many files end with the line ---.
func hasMoreContent(d *yaml.Decoder) bool {
	for {
		var doc yaml.Node
		if err := d.Decode(&doc); err != nil {
			return !errors.Is(err, io.EOF)
		}
		if n := doc.Content[0]; n.ShortTag() != "!!null" || n.Value != "" {
			return true
		}
	}
}

// mistakes are frequent ones, by the beginning of a line. The errors of the YAML package don't name their causes.
var mistakes = []struct{ beginning, text string }{
	{"\t", "a tab is at the beginning. Use spaces"},
	{"//", "comments begin with #, not with //"},
	{"```", "this mark of a chat or web page does not belong to the file. Delete the line"},
}

// isUnknownAnchor recognizes the only error of the parser that quotes the file. That error has no line.
func isUnknownAnchor(err error) bool {
	return err != nil && strings.Contains(err.Error(), "unknown anchor")
}

// lineOfUnknownAnchor lets the parser find the line, because comments and quoted values can contain the same text.
func lineOfUnknownAnchor(text []byte) int {
	lines := bytes.SplitAfter(text, []byte("\n"))
	return sort.Search(len(lines), func(count int) bool {
		return isUnknownAnchor(yaml.Unmarshal(bytes.Join(lines[:count], nil), new(yaml.Node)))
	})
}

// explain adds the line and the remedy to an error of the YAML package. It does not quote the file, which may contain
// passwords.
func explain(err error, text []byte) error {
	//mutate:false cmd/glimpse/config.TestPasswordThatBreaksTheFileIsNotQuoted
	if isUnknownAnchor(err) {
		return fmt.Errorf("line %d: unknown anchor after *. Correct the name of the anchor, "+
			"or write a value that begins with * in quotes", lineOfUnknownAnchor(text))
	}
	if start := bytes.TrimSpace(text); len(start) > 0 && start[0] == '{' {
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(any))); ok {
			return fmt.Errorf("line %d: not valid JSON: %w", 1+bytes.Count(text[:syntax.Offset], []byte("\n")), syntax)
		}
	}
	number := 0
	for line := range strings.Lines(string(text)) {
		number++
		for _, m := range mistakes {
			if strings.HasPrefix(strings.TrimLeft(line, " "), m.beginning) {
				return fmt.Errorf("line %d: %s (%w)", number, m.text, err)
			}
		}
		if strings.Contains(line, "\u00a0") {
			return fmt.Errorf("line %d: it contains a no-break space, as texts from web pages do. Replace it by a space (%w)", number, err)
		}
	}
	if strings.Contains(err.Error(), "expected alphabetic or numeric character") { // in the name of an alias or an anchor
		err = fmt.Errorf(`%w. Write a value that begins with * or & in quotes, as in "*.example.org"`, err)
	}
	if !strings.Contains(err.Error(), "line ") {
		return fmt.Errorf("line 1: %w", err) // the package names only later lines
	}
	return err
}

// ReadObject returns the keys and values of a file.
func ReadObject(path string) (keys map[string]any, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	content, err := Parse(text)
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	case content == nil:
		return nil, nil
	case content.Decode(&keys) != nil:
		return nil, fmt.Errorf("%s: the file must consist of lines of the form key: value", path)
	}
	return keys, nil
}

type checker struct {
	lines []string
	errs  []error
}

func (c *checker) add(n *yaml.Node, path, format string, args ...any) {
	path = cmp.Or(path, "the file")
	c.errs = append(c.errs, fmt.Errorf("line %d: %s: "+format, append([]any{n.Line, path}, args...)...))
}

// check reports the mistakes in a value. path consists of its keys, with dots between them.
func (c *checker) check(path string, n *yaml.Node) {
	if c.hasUnclearTag(n) {
		c.add(n, path, `YAML reads text after "!" as a tag, not as a value. Write the whole value in quotes`)
	} else if text := ""; n.Tag == "!!binary" {
		if n.Decode(&text) != nil {
			c.add(n, path, "the text after !!binary is not valid base64")
		} else if utf8.ValidString(text) { // some callers read the text of a node without decoding it
			n.Tag, n.Value, n.Style = "!!str", text, yaml.DoubleQuotedStyle
		}
	}
	if n.Kind == yaml.SequenceNode {
		for _, item := range n.Content {
			c.check(path, item)
		}
	}
	if n.Kind != yaml.MappingNode {
		return
	}
	first := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if value.Kind == yaml.ScalarNode && value.Value == "" {
			value.Style |= n.Style & yaml.FlowStyle
		}
		name := strings.TrimPrefix(path+"."+key.Value, ".")
		c.check(name, key)
		if line, ok := first[key.Value]; ok && key.Kind == yaml.ScalarNode {
			c.add(key, name, "the key is already set in line %d", line)
			continue
		}
		first[key.Value] = key.Line
		c.check(name, value)
	}
}

// bareTag matches the tag "!" at the beginning of a value, also after an anchor.
var bareTag = regexp.MustCompile(`^(?:&\S+\s+)?!`)

// hasUnclearTag reports whether a value has a tag that is unknown or drops its text. The YAML package drops the tag "!",
// but the position of a value is that of its tag.
func (c *checker) hasUnclearTag(n *yaml.Node) bool {
	if n.Style&yaml.TaggedStyle != 0 {
		//mutate:false TestUnclearFilesAreRefused
		return !slices.Contains(standardTags, n.ShortTag()) || n.ShortTag() == "!!null" && n.Decode(new(any)) != nil
	}
	if n.Kind != yaml.ScalarNode || n.Line < 1 || n.Line > len(c.lines) { // a section has the position of its first key
		return false
	}
	line := []rune(c.lines[n.Line-1])
	return n.Column >= 1 && n.Column <= len(line) && bareTag.MatchString(string(line[n.Column-1:]))
}
