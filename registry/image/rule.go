package image

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"glimpse/registry/base/advice"
)

// Rule selects images, for the keys cache.warm and stores.ID.keep. An image must meet all conditions that are set.
type Rule struct {
	Tag string `yaml:"tag" json:"tag,omitempty"` // the image has this tag
	// the image has these custom properties, such as {os_distro: ubuntu}. disk_format and other attributes never match
	Property   map[string]string `yaml:"property" json:"property,omitempty"`
	Visibility string            `yaml:"visibility" json:"visibility,omitempty"` // the image is public, community, shared or private
	Owner      string            `yaml:"owner" json:"owner,omitempty"`           // the project with this id owns the image
	Name       string            `yaml:"name" json:"name,omitempty"`             // the image has this name; "*" stands for any text
}

// CheckRules returns the mistakes in a list of rules.
func CheckRules(rules []Rule) (errs []error) {
	for i, r := range rules {
		//mutate:false TestRuleNeedsAValidCondition
		if r.Tag == "" && len(r.Property) == 0 && r.Visibility == "" && r.Owner == "" && r.Name == "" {
			errs = append(errs, fmt.Errorf(`rule %d has no condition, so it would match every image; set name: "*" if you want that`, i+1))
		}
		if !slices.Contains([]string{"", "public", "community", "shared", "private"}, r.Visibility) {
			errs = append(errs, fmt.Errorf("the visibility %q in rule %d is not one of public, community, shared, private", r.Visibility, i+1))
		}
	}
	return errs
}

// DescribeUselessRules returns a warning for each attribute that the rules of a key take for a custom property. These are no
// errors, because earlier versions start with such rules.
func DescribeUselessRules(key string, rules []Rule) (warnings []advice.Advice) {
	for i, r := range rules {
		for _, name := range slices.Sorted(maps.Keys(r.Property)) {
			if !IsAttribute(name) {
				continue
			}
			remedy := "give the images a tag, and use a rule such as {tag: golden}"
			if condition := strings.TrimSuffix(name, "s"); slices.Contains([]string{"tag", "visibility", "owner", "name"}, condition) {
				remedy = fmt.Sprintf("use the condition {%s: %.100s}", condition, r.Property[name])
			}
			cause := fmt.Sprintf("rule %d of %s matches no image, because %s is not a custom property", i+1, key, name)
			warnings = append(warnings, advice.Advice{Cause: cause, Remedy: remedy})
		}
	}
	return warnings
}

// Matches reports whether an image meets the conditions, in any status.
func (r Rule) Matches(m Image) bool {
	for name, value := range r.Property {
		if has, ok := m.Properties[name]; !ok || has != value {
			return false
		}
	}
	return (r.Tag == "" || slices.Contains(m.Tags, r.Tag)) &&
		(r.Visibility == "" || r.Visibility == string(m.Visibility)) &&
		(r.Owner == "" || m.OwnedBy(r.Owner)) &&
		(r.Name == "" || m.Name != nil && matchesPattern(r.Name, *m.Name))
}

// matchesPattern compares a text with a pattern in which "*" stands for any text.
func matchesPattern(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	last := len(parts) - 1
	if last == 0 {
		return text == pattern
	}
	rest, ok := strings.CutPrefix(text, parts[0])
	for _, part := range parts[1:last] {
		if ok {
			_, rest, ok = strings.Cut(rest, part)
		}
	}
	return ok && strings.HasSuffix(rest, parts[last])
}
