// Package configparser reads INI files with the rules of Python's module of this name. Glance, its image stores and
// Paste read some of their files with this module.
//
// Guarantees: a value is the one that Python returns, or Parse and Get return an error. There is one exception: a single
// percent sign, which Python refuses, means itself, because people write such passwords. Errors contain the number of a
// line, but never its text, because the text may be a password.
package configparser

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"glimpse/registry/base/usertext"
)

// File contains the sections of a file.
type File struct {
	Sections []*Section // in their order, without [DEFAULT]
	defaults *Section
}

// Section contains the settings below a line such as [name].
type Section struct {
	Name     string
	Line     int
	values   map[string]*value
	defaults *Section // nil for [DEFAULT]
}

type value struct {
	text string
	line int
}

// header matches the name of a section. Python ignores the text after the last bracket.
var header = regexp.MustCompile(`^\[(.+)\]`)

// Parse reads a file. defaults has further settings for all sections, such as the folder "here" of Paste.
func Parse(text string, defaults map[string]string) (*File, error) {
	f := &File{defaults: &Section{Name: "DEFAULT", values: map[string]*value{}}}
	for name, v := range defaults {
		f.defaults.values[name] = &value{text: strings.ReplaceAll(v, "%", "%%")}
	}
	var section *Section
	var current *value // the value that an indented line continues
	indent := 0
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(usertext.Decode(text))
	for i, line := range strings.Split(text, "\n") {
		content := strings.TrimSpace(line)
		//mutate:false TestValuesEqualThoseOfPython
		if strings.HasPrefix(content, "#") || strings.HasPrefix(content, ";") {
			continue
		}
		if content == "" {
			if current != nil {
				current.text += "\n"
			}
			continue
		}
		depth := len(line) - len(strings.TrimLeftFunc(line, unicode.IsSpace))
		if current != nil && depth > indent {
			current.text += "\n" + content
			continue
		}
		indent = depth
		if m := header.FindStringSubmatch(content); m != nil {
			current = nil
			if section = f.defaults; m[1] != "DEFAULT" {
				section = &Section{Name: m[1], Line: i + 1, values: map[string]*value{}, defaults: f.defaults}
				if f.Section(m[1]) != nil {
					return nil, fmt.Errorf("line %d: the file already has this section. Join the two sections", i+1)
				}
				f.Sections = append(f.Sections, section)
			}
			continue
		}
		at := strings.IndexAny(content, "=:")
		switch {
		case section == nil:
			return nil, fmt.Errorf("line %d: there is no section such as [name] above this line", i+1)
		case at < 1:
			return nil, fmt.Errorf("line %d: not a setting of the form name = value", i+1)
		}
		name := strings.ToLower(strings.TrimSpace(content[:at]))
		if former := section.values[name]; former != nil && former.line > 0 {
			return nil, fmt.Errorf("line %d: line %d already contains this setting. Remove one of them", i+1, former.line)
		}
		current = &value{strings.TrimSpace(content[at+1:]), i + 1}
		section.values[name] = current
	}
	for _, s := range append(slices.Clip(f.Sections), f.defaults) {
		for _, v := range s.values {
			v.text = strings.TrimRightFunc(v.text, unicode.IsSpace)
		}
	}
	return f, nil
}

// Section returns the section with a name, or nil.
func (f *File) Section(name string) *Section {
	if i := slices.IndexFunc(f.Sections, func(s *Section) bool { return s.Name == name }); i >= 0 {
		return f.Sections[i]
	}
	return nil
}

// Defaults returns the section [DEFAULT].
func (f *File) Defaults() *Section { return f.defaults }

// Has reports whether the section itself contains a setting.
func (s *Section) Has(name string) bool { return s.values[name] != nil }

// Names returns the names of the section's own settings, sorted.
func (s *Section) Names() []string { return slices.Sorted(maps.Keys(s.values)) }

func (s *Section) find(name string) *value {
	if v := s.values[name]; v != nil || s.defaults == nil {
		return v
	}
	return s.defaults.values[name]
}

// reference matches a percent sign and the text that gives it a meaning.
var reference = regexp.MustCompile(`%(?:%|\(([^)]+)\)s|)`)

// Limits against references that multiply each other.
const (
	maxDepth = 10 // as in Python
	maxWork  = 1 << 20
)

// Get returns a setting of the section or of [DEFAULT]. It replaces %(name)s by another setting, and %% by %.
func (s *Section) Get(name string) (text string, ok bool, err error) {
	v := s.find(name)
	if v == nil {
		return "", false, nil
	}
	work := 0
	text, err = s.expand(v.text, 1, &work)
	if err != nil {
		return "", true, fmt.Errorf("line %d: %w", v.line, err)
	}
	return text, true, nil
}

func (s *Section) expand(text string, depth int, work *int) (string, error) {
	if *work += 1 + len(text); depth > maxDepth || depth > 1 && *work > maxWork {
		return "", errors.New("the settings refer to each other too often")
	}
	var b strings.Builder
	for {
		at := reference.FindStringSubmatchIndex(text)
		if at == nil {
			b.WriteString(text)
			return b.String(), nil
		}
		b.WriteString(text[:at[0]])
		switch match := text[at[0]:at[1]]; match {
		case "%", "%%":
			b.WriteByte('%')
		default:
			v := s.find(strings.ToLower(text[at[2]:at[3]]))
			if v == nil {
				return "", errors.New("the value refers to a setting that does not exist. Write %% instead of a single %")
			}
			inner, err := s.expand(v.text, depth+1, work)
			if err != nil {
				return "", err
			}
			b.WriteString(inner)
		}
		text = text[at[1]:]
	}
}
