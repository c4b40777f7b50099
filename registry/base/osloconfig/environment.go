package osloconfig

import (
	"regexp"
	"slices"
	"strings"
)

// environmentEntry matches OS_SECTION__OPTION=value. The library ignores names with small letters.
var environmentEntry = regexp.MustCompile(`(?s)^OS_([^=a-z]+)__([A-Z0-9_]+)=(.*)$`)

// Variable returns the name of the environment variable for a setting.
func (n Name) Variable() string { return strings.ToUpper("OS_" + n.Section + "__" + n.Option) }

// UseEnvironment lets the variables in environ win over all files. It returns the settings that have a variable.
func (s *Settings) UseEnvironment(environ []string) []Name {
	f := &file{values: map[Name][]assignment{}}
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		if m := environmentEntry.FindStringSubmatch(entry); m != nil {
			f.add(newName(m[1], strings.ToLower(m[2])), assignment{text: m[3]})
		}
	}
	s.files = append(s.files, f)
	return f.order
}

func (f *file) isEnvironment() bool { return f.path == "" }

// validNames takes the current name of a setting and its former names. A variable must have the current name.
func (f *file) validNames(names []Name) []Name {
	if f.isEnvironment() {
		return names[:1]
	}
	return names
}
