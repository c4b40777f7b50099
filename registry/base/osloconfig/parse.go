package osloconfig

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"glimpse/registry/base/bounded"
	"glimpse/registry/base/usertext"
)

// maxFileSize limits the memory for a wrong file. The largest sample file of Glance has 200 KiB.
const maxFileSize = 4 << 20

// assignment is a value in a file, before the substitution of variables.
type assignment struct {
	text string
	line int
}

// file contains the assignments of a file. A name can have several.
type file struct {
	path   string
	values map[Name][]assignment
	order  []Name
}

func parseFile(path string) (*file, error) {
	r, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	b, err := bounded.ReadAll(r, maxFileSize)
	if errors.Is(err, bounded.ErrTooLarge) {
		return nil, fmt.Errorf("%s: larger than %d bytes", path, maxFileSize)
	}
	if err != nil {
		return nil, err
	}
	f := &file{path: path, values: map[Name][]assignment{}}
	if line, err := f.parse(string(b)); err != nil {
		return nil, fmt.Errorf("%s, line %d: %w", path, line, err)
	}
	return f, nil
}

// parse reads the text of a file. Indented lines continue a value, until an empty line or a comment.
func (f *file) parse(text string) (line int, err error) {
	section, option := "", "" // option is "" if no value can continue
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(usertext.Decode(text))
	for l := range strings.SplitSeq(text, "\n") {
		line++
		l = strings.TrimRightFunc(l, unicode.IsSpace)
		switch {
		case l == "":
			option = ""
		case l[0] == ' ' || l[0] == '\t':
			if option == "" {
				return line, errors.New("the line begins with a space, but continues no value")
			}
			all := f.values[newName(section, option)]
			all[len(all)-1].text += "\n" + strings.TrimLeftFunc(l, unicode.IsSpace)
		case l[0] == '#' || l[0] == ';':
			option = ""
		case l[0] == '[':
			if !strings.HasSuffix(l, "]") || len(l) <= 2 {
				return line, errors.New("not a section such as [DEFAULT]")
			}
			section, option = l[1:len(l)-1], ""
		default:
			var value string
			if option, value = splitAssignment(l); option == "" {
				return line, errors.New("not a setting of the form name = value")
			}
			if section == "" {
				return line, errors.New("the setting belongs to no section")
			}
			f.add(newName(section, option), assignment{value, line})
		}
	}
	return 0, nil
}

func (f *file) add(n Name, a assignment) {
	if f.values[n] == nil {
		f.order = append(f.order, n)
	}
	f.values[n] = append(f.values[n], a)
}

// splitAssignment splits a line at the first = or colon. It removes quotes around the value.
func splitAssignment(line string) (option, value string) {
	i := strings.IndexAny(line, "=:")
	if i < 0 {
		return "", ""
	}
	value = strings.TrimSpace(line[i+1:])
	if value != "" && (value[0] == '"' || value[0] == '\'') && value[0] == value[len(value)-1] {
		value = value[1:max(len(value)-1, 1)]
	}
	return strings.TrimSpace(line[:i]), value
}

// variable matches $$, $name, ${name}, $section.name and ${section.name}.
var variable = regexp.MustCompile(`\$(?:\$|([_a-zA-Z][._a-zA-Z0-9]*)|\{([_a-zA-Z][._a-zA-Z0-9]*)\})`)

// defaults are the default values of settings to which other settings usually refer.
var defaults = map[Name]string{
	{"DEFAULT", "bind_host"}: "0.0.0.0",
}

// maxWork limits the text of variables in one value, because variables can multiply each other.
const maxWork = 1 << 20

// resolve replaces the variables in a value. outer contains the settings that refer to it, which stay as they are.
func (s *Settings) resolve(f *file, n Name, a assignment, outer []Name) Value {
	v := Value{Name: n, File: f.path, Line: a.line}
	if outer == nil {
		s.work = 0
	}
	text := strings.ReplaceAll(a.text, `\$`, "$$")
	v.Text = variable.ReplaceAllStringFunc(text, func(match string) string {
		if match == "$$" {
			return "$"
		}
		name := strings.Trim(match, "${}")
		var found Value
		ok := s.work < maxWork
		if ok {
			found, ok = s.lookUp(n.Section, name, append(slices.Clip(outer), n))
			s.work += 1 + len(found.Text)
		}
		if !ok {
			v.Unresolved = append(v.Unresolved, name)
			return match
		}
		v.Unresolved = append(v.Unresolved, found.Unresolved...)
		return found.Text
	})
	return v
}

// lookUp returns the value of a variable. It searches the section of the setting first, then DEFAULT.
func (s *Settings) lookUp(section, name string, outer []Name) (Value, bool) {
	candidates := []Name{newName(section, name), {"DEFAULT", name}}
	if group, option, ok := strings.Cut(name, "."); ok {
		candidates = []Name{newName(group, option)}
	}
	for _, n := range candidates {
		for _, f := range slices.Backward(s.files) {
			if all := f.values[n]; len(all) > 0 && !slices.Contains(outer, n) {
				return s.resolve(f, n, all[len(all)-1], outer), true
			}
		}
		if text, ok := defaults[n]; ok {
			return Value{Text: text}, true
		}
	}
	return Value{}, false
}
