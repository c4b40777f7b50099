package configparser

import (
	"slices"
	"strings"
)

// Format returns a section in which Get finds the same values for these names. The text needs no [DEFAULT]. It contains only
// these settings and those to which they refer, and no comments.
func (s *Section) Format(names ...string) string {
	var b strings.Builder
	b.WriteString("[" + s.Name + "]\n")
	names = slices.Clone(names)
	for i := 0; i < len(names); i++ {
		v := s.find(names[i])
		if v == nil {
			continue
		}
		b.WriteString(names[i] + " = " + strings.ReplaceAll(v.text, "\n", "\n\t") + "\n")
		for _, match := range reference.FindAllStringSubmatch(v.text, -1) {
			if name := strings.ToLower(match[1]); !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return b.String()
}
