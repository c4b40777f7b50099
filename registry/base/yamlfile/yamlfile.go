// Package yamlfile reads YAML and JSON files that people write. It refuses what YAML would silently read as
// something else: unknown tags, further documents and repeated keys.
package yamlfile

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"glimpse/registry/base/usertext"
)

// standardTags are the types that YAML itself defines.
var standardTags = strings.Fields("!!str !!int !!float !!bool !!null !!binary !!timestamp !!merge !!map !!seq !!set !!omap !!pairs")

// Parse returns the content of a YAML file, or nil if the file is empty. If single keys are wrong, Parse returns both
// the content and an error, so that the caller can report further mistakes with it.
//
// An empty value between braces gets the style yaml.FlowStyle. So a caller can recognize such a value even after it was
// merged into another section.
func Parse(text []byte) (*yaml.Node, error) {
	text = usertext.Decode(text)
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

// explain adds the line to an error of the YAML package. It does not quote the file, which may contain passwords.
func explain(err error, text []byte) error {
	//mutate:false cmd/glimpse/config.TestPasswordThatBreaksTheFileIsNotQuoted
	if isUnknownAnchor(err) {
		return fmt.Errorf("line %d: unknown anchor after *. Correct the name of the anchor, "+
			"or write a value that begins with * in quotes", lineOfUnknownAnchor(text))
	}
	if !strings.Contains(err.Error(), "line ") {
		return fmt.Errorf("line 1: %w", err) // the package names only later lines
	}
	return err
}

// IsJSON reports whether a file needs DecodeJSON. Parse reads most JSON too, but refuses an escaped slash and an
// escaped character beyond U+FFFF.
func IsJSON(path string) bool { return strings.EqualFold(filepath.Ext(path), ".json") }

// DecodeJSON is json.Unmarshal for a file, which may be empty. Its errors do not quote the file, which may contain
// passwords.
func DecodeJSON(text []byte, to any, options ...json.Options) error {
	text = usertext.Decode(text)
	err := json.Unmarshal(text, to, options...)
	if err == nil || len(bytes.TrimSpace(text)) == 0 {
		return nil
	}
	syntax, ok := errors.AsType[*jsontext.SyntacticError](err)
	if !ok {
		return errors.New(`the file must have the form {"key": value}`)
	}
	line := 1 + bytes.Count(text[:syntax.ByteOffset], []byte("\n"))
	if errors.Is(err, jsontext.ErrDuplicateName) {
		return fmt.Errorf("line %d: the key is already set", line)
	}
	return fmt.Errorf("line %d: not valid JSON", line)
}

// ReadObject returns the keys and values of a file.
func ReadObject(path string) (keys map[string]any, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	if IsJSON(path) {
		if err := DecodeJSON(text, &keys); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return keys, nil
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
